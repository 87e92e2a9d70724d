//! `AccessService`: logs users in, and changes them.

use std::time::Duration;

use psdb::access::NewToken;
use psdb::internal::protocol::{AccessChange, Operation, Right};
use psdb::internal::wire::methods::Targeted;
use psdb::proto::v1;
use psdb::proto::v1::access_service_server::AccessService;
use tonic::{Request, Response, Status};

use super::fields::{failed_access, failed_in};
use super::{Answer, Api, failed};
use crate::access::{describe_change, describe_new_user};
use crate::tls::RemoteCaller;

impl Api {
    /// Reads the permission in a request. The audit log has the request also if that fails.
    async fn permission_in(
        &self,
        request: &Request<impl Targeted>,
        text: &str,
    ) -> Result<Right, Status> {
        let right = Right::parse(text);
        if right.is_err() {
            self.admit(request).await?;
        }
        right.map_err(|error| failed_in(&error, "right"))
    }

    /// Changes the rules, if the user may do that.
    async fn change(
        &self,
        request: &Request<impl Targeted>,
        change: AccessChange,
    ) -> Result<(), Status> {
        let permit = self.permit(request);
        permit.describe_as(change.operation().0.effect(), describe_change(&change)).await;
        let client = self.admit(request).await?;
        self.access.check_change(&permit.bearer, &change).await.map_err(failed)?;
        client.change_access(change.clone()).await.map_err(|error| failed_access(&error, &change))
    }
}

#[tonic::async_trait]
impl AccessService for Api {
    async fn login(&self, request: Request<v1::LoginRequest>) -> Answer<v1::LoginResponse> {
        let from = request.extensions().get().and_then(|caller: &RemoteCaller| caller.address);
        self.permit(&request).describe(Operation::Login, &request.get_ref().user).await;
        let v1::LoginRequest { user, password } = request.into_inner();
        let logged_in = self.access.log_in(&user, password, from.map(|from| from.ip())).await;
        let (token, lifetime) = logged_in.map_err(failed)?;
        Ok(Response::new(v1::LoginResponse { token, lifetime_seconds: lifetime.as_secs() }))
    }

    async fn create_user(
        &self,
        request: Request<v1::CreateUserRequest>,
    ) -> Answer<v1::CreateUserResponse> {
        let v1::CreateUserRequest { name, password, rights, .. } = request.get_ref();
        // Only the first description counts, and that of the next check does not name the user.
        let action = describe_new_user(name, rights);
        self.permit(&request).describe_as(Operation::CreateUser.effect(), action).await;
        // The hash costs time, so it is made only for those who may use it.
        let client = self.admit(&request).await?;
        let parse = |(position, right): (usize, &String)| {
            Right::parse(right).map_err(|error| failed_in(&error, &format!("rights[{position}]")))
        };
        let rights = rights.iter().enumerate().map(parse).collect::<Result<_, Status>>()?;
        let salt = client.password_salt(name).await.map_err(failed)?;
        let password = self.access.hash(password, salt).await;
        let password = password.map_err(|error| failed_in(&error, "password"))?;
        let change = AccessChange::CreateUser { name: name.clone(), password, rights };
        self.change(&request, change).await?;
        Ok(Response::new(v1::CreateUserResponse {}))
    }

    async fn list_users(
        &self,
        request: Request<v1::ListUsersRequest>,
    ) -> Answer<v1::ListUsersResponse> {
        let client = self.admit(&request).await?;
        let rules = client.access().await.map_err(failed)?;
        let users = rules.users.iter().map(|(name, user)| v1::User {
            name: name.clone(),
            rights: user.rights.iter().map(ToString::to_string).collect(),
            tokens: rules
                .tokens
                .values()
                .filter(|token| token.user == *name)
                .map(|token| v1::Token {
                    name: token.name.clone(),
                    expires_at_millis: token.expires_at.0,
                })
                .collect(),
        });
        let users = users.collect();
        Ok(Response::new(v1::ListUsersResponse { users, required: rules.is_required }))
    }

    async fn set_password(
        &self,
        request: Request<v1::SetPasswordRequest>,
    ) -> Answer<v1::SetPasswordResponse> {
        let v1::SetPasswordRequest { name, password, .. } = request.get_ref();
        // The hash costs time, so it is made only for those who may use it.
        let client = self.admit(&request).await?;
        self.access.check_new_secret(&self.permit(&request).bearer).await.map_err(failed)?;
        let salt = client.password_salt(name).await.map_err(failed)?;
        let password = self.access.hash(password, salt).await;
        let password = password.map_err(|error| failed_in(&error, "password"))?;
        let change = AccessChange::SetPassword { name: name.clone(), password };
        self.change(&request, change).await?;
        Ok(Response::new(v1::SetPasswordResponse {}))
    }

    async fn grant_right(
        &self,
        request: Request<v1::GrantRightRequest>,
    ) -> Answer<v1::GrantRightResponse> {
        let v1::GrantRightRequest { name, right, .. } = request.get_ref();
        let right = self.permission_in(&request, right).await?;
        let change = AccessChange::Grant { name: name.clone(), right };
        self.change(&request, change).await?;
        Ok(Response::new(v1::GrantRightResponse {}))
    }

    async fn revoke_right(
        &self,
        request: Request<v1::RevokeRightRequest>,
    ) -> Answer<v1::RevokeRightResponse> {
        let v1::RevokeRightRequest { name, right, .. } = request.get_ref();
        let right = self.permission_in(&request, right).await?;
        let change = AccessChange::Revoke { name: name.clone(), right };
        self.change(&request, change).await?;
        Ok(Response::new(v1::RevokeRightResponse {}))
    }

    async fn delete_user(
        &self,
        request: Request<v1::DeleteUserRequest>,
    ) -> Answer<v1::DeleteUserResponse> {
        let v1::DeleteUserRequest { name, .. } = request.get_ref();
        let change = AccessChange::DeleteUser { name: name.clone() };
        self.change(&request, change).await?;
        Ok(Response::new(v1::DeleteUserResponse {}))
    }

    async fn create_token(
        &self,
        request: Request<v1::CreateTokenRequest>,
    ) -> Answer<v1::CreateTokenResponse> {
        let v1::CreateTokenRequest { user, name, lifetime_seconds } = request.get_ref().clone();
        let token = NewToken::random().map_err(failed)?;
        let lifetime = Duration::from_secs(lifetime_seconds);
        let hash = token.hash;
        let change = AccessChange::CreateToken { user, name, hash, lifetime };
        self.change(&request, change).await?;
        Ok(Response::new(v1::CreateTokenResponse { token: token.text.0 }))
    }

    async fn revoke_token(
        &self,
        request: Request<v1::RevokeTokenRequest>,
    ) -> Answer<v1::RevokeTokenResponse> {
        let v1::RevokeTokenRequest { user, name, .. } = request.get_ref();
        let change = AccessChange::RevokeToken { user: user.clone(), name: name.clone() };
        self.change(&request, change).await?;
        Ok(Response::new(v1::RevokeTokenResponse {}))
    }

    async fn require_users(
        &self,
        request: Request<v1::RequireUsersRequest>,
    ) -> Answer<v1::RequireUsersResponse> {
        let v1::RequireUsersRequest { required, .. } = request.get_ref();
        let change = AccessChange::Require(*required);
        self.change(&request, change).await?;
        Ok(Response::new(v1::RequireUsersResponse {}))
    }
}
