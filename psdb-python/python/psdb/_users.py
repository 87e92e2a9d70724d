"""`Users`: the users of a cluster, with their rights and tokens."""

from __future__ import annotations

import builtins
from collections.abc import Iterable
from datetime import timedelta

from . import _native
from ._arguments import Seconds, several
from ._reports import UserInfo
from ._runner import Runner, nothing


class Users:
    """The users of a cluster. A right is "cluster", or "read", "write" or "admin".

    The last three are for all databases, or for one: "write:films".
    """

    def __init__(self, run: Runner, client: _native.Client) -> None:
        self._run = run
        self._users = _native.Users(client)

    def create(self, name: str, password: str, rights: Iterable[str] = ()) -> None:
        """Creates a user.

        The first one needs the right "cluster", and requests without a user are refused from then
        on, unless `require(False)` was called before.
        """
        return self._run(self._users.create(name, password, several(rights)), nothing)

    def list(self) -> builtins.list[UserInfo]:
        """Lists the users."""
        return self._run(self._users.list())

    def set_password(self, name: str, password: str) -> None:
        """Changes the password of a user."""
        return self._run(self._users.set_password(name, password), nothing)

    def grant(self, name: str, right: str) -> None:
        """Adds a right."""
        return self._run(self._users.grant(name, right), nothing)

    def revoke(self, name: str, right: str) -> None:
        """Removes a right."""
        return self._run(self._users.revoke(name, right), nothing)

    def delete(self, name: str) -> None:
        """Deletes a user with its tokens."""
        return self._run(self._users.delete(name), nothing)

    def create_token(self, user: str, name: str, lifetime: Seconds = timedelta(days=30)) -> str:
        """Returns a new token with the rights of the user. It cannot be shown again."""
        return self._run(self._users.create_token(user, name, lifetime))

    def revoke_token(self, user: str, name: str) -> None:
        """Ends a token."""
        return self._run(self._users.revoke_token(user, name), nothing)

    def require(self, required: bool = True) -> None:
        """Refuses requests without a user, or allows them again."""
        return self._run(self._users.require(required), nothing)
