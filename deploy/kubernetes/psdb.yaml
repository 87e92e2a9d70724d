# Three masters and three workers, with TLS and users. docs/kubernetes.md has all steps:
#   psdb-server init cluster --kubernetes NAMESPACE     (then create the secrets that it names)
#   kubectl -n NAMESPACE apply -f deploy/kubernetes/psdb.yaml
#   kubectl -n NAMESPACE scale statefulset psdb-worker --replicas 5
#
# A worker that stops reads the size of its set, to tell a restart from a scale-down. Its account
# may do nothing else.
apiVersion: v1
kind: ServiceAccount
metadata: { name: psdb-worker, labels: { app: psdb } }
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: { name: psdb-worker, labels: { app: psdb } }
rules:
  - apiGroups: [apps]
    resources: [statefulsets/scale]
    resourceNames: [psdb-worker]
    verbs: [get]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: { name: psdb-worker, labels: { app: psdb } }
roleRef: { apiGroup: rbac.authorization.k8s.io, kind: Role, name: psdb-worker }
subjects: [{ kind: ServiceAccount, name: psdb-worker }]
---
apiVersion: v1
kind: Service
metadata: { name: psdb, labels: { app: psdb } }
spec:
  selector: { app: psdb, role: worker }
  ports: [{ name: grpc, port: 50050 }]
---
# The names of single pods, which nodes need before they are ready.
apiVersion: v1
kind: Service
metadata: { name: psdb-master, labels: { app: psdb } }
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: { app: psdb, role: master }
  ports: [{ name: grpc, port: 50050 }, { name: peers, port: 50060 }]
---
apiVersion: v1
kind: Service
metadata: { name: psdb-worker, labels: { app: psdb } }
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: { app: psdb, role: worker }
  ports: [{ name: grpc, port: 50050 }, { name: peers, port: 50060 }]
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: { name: psdb-master }
spec:
  maxUnavailable: 1
  selector: { matchLabels: { app: psdb, role: master } }
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: { name: psdb-worker }
spec:
  maxUnavailable: 1
  selector: { matchLabels: { app: psdb, role: worker } }
---
apiVersion: apps/v1
kind: StatefulSet
metadata: { name: psdb-master }
spec:
  serviceName: psdb-master
  replicas: 3
  # At the first start all masters have to run.
  podManagementPolicy: Parallel
  # A node that has restarted catches up before the next one stops.
  minReadySeconds: 10
  selector: { matchLabels: { app: psdb, role: master } }
  template:
    metadata: { labels: { app: psdb, role: master } }
    spec:
      automountServiceAccountToken: false
      # Two masters on one machine would be lost together, and with them the majority.
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector: { matchLabels: { app: psdb, role: master } }
      securityContext:
        runAsNonRoot: true
        runAsUser: 999
        fsGroup: 999
        seccompProfile: { type: RuntimeDefault }
      containers:
        - name: psdb
          image: psdb
          imagePullPolicy: IfNotPresent
          args: [master]
          env:
            - name: POD
              valueFrom: { fieldRef: { fieldPath: metadata.name } }
            - name: NAMESPACE
              valueFrom: { fieldRef: { fieldPath: metadata.namespace } }
            # This file has the master's name, its certificate and its peers.
            - { name: PSDB_CONFIG, value: "/etc/psdb/$(POD).toml" }
            - { name: PSDB_CA, value: /etc/psdb/ca.pem }
            - { name: PSDB_USERS, value: required }
            - { name: PSDB_LISTEN, value: "0.0.0.0:50050" }
            - { name: PSDB_PEER_LISTEN, value: "0.0.0.0:50060" }
            - { name: PSDB_METRICS_LISTEN, value: "0.0.0.0:9100" }
            - { name: PSDB_ADVERTISE, value: "$(POD).psdb-master.$(NAMESPACE).svc:50050" }
            - { name: PSDB_PEER_ADVERTISE, value: "$(POD).psdb-master.$(NAMESPACE).svc:50060" }
            - { name: PSDB_FIRST_USER, value: /etc/psdb/first-user }
          ports:
            - { name: grpc, containerPort: 50050 }
            - { name: peers, containerPort: 50060 }
            - { name: metrics, containerPort: 9100 }
          # A node that was killed reads its log before it serves.
          startupProbe:
            httpGet: { path: /health, port: grpc }
            periodSeconds: 2
            failureThreshold: 300
            terminationGracePeriodSeconds: 10
          livenessProbe:
            httpGet: { path: /health, port: grpc }
            periodSeconds: 10
            timeoutSeconds: 5
            terminationGracePeriodSeconds: 10
          readinessProbe:
            httpGet: { path: /ready, port: grpc }
            periodSeconds: 5
            timeoutSeconds: 5
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL] }
          volumeMounts:
            - { name: data, mountPath: /var/lib/psdb }
            - { name: secrets, mountPath: /etc/psdb, readOnly: true }
      volumes: [{ name: secrets, secret: { secretName: psdb-master, defaultMode: 0440 } }]
  volumeClaimTemplates:
    - metadata: { name: data }
      spec:
        accessModes: [ReadWriteOnce]
        resources: { requests: { storage: 1Gi } }
---
apiVersion: apps/v1
kind: StatefulSet
metadata: { name: psdb-worker }
spec:
  serviceName: psdb-worker
  replicas: 3
  podManagementPolicy: Parallel
  # A node that has restarted catches up before the next one stops.
  minReadySeconds: 10
  selector: { matchLabels: { app: psdb, role: worker } }
  template:
    metadata: { labels: { app: psdb, role: worker } }
    spec:
      serviceAccountName: psdb-worker
      # How long a worker may take to move its data away.
      terminationGracePeriodSeconds: 3600
      securityContext:
        runAsNonRoot: true
        runAsUser: 999
        fsGroup: 999
        seccompProfile: { type: RuntimeDefault }
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector: { matchLabels: { app: psdb, role: worker } }
      containers:
        - name: psdb
          image: psdb
          imagePullPolicy: IfNotPresent
          args: [worker]
          env:
            - name: PSDB_NODE_ID
              valueFrom: { fieldRef: { fieldPath: metadata.name } }
            - name: NAMESPACE
              valueFrom: { fieldRef: { fieldPath: metadata.namespace } }
            - { name: PSDB_CERT, value: "/etc/psdb/$(PSDB_NODE_ID).pem" }
            - { name: PSDB_KEY, value: "/etc/psdb/$(PSDB_NODE_ID)-key.pem" }
            - { name: PSDB_CA, value: /etc/psdb/ca.pem }
            - { name: PSDB_USERS, value: required }
            - { name: PSDB_LISTEN, value: "0.0.0.0:50050" }
            - { name: PSDB_PEER_LISTEN, value: "0.0.0.0:50060" }
            - { name: PSDB_METRICS_LISTEN, value: "0.0.0.0:9100" }
            - { name: PSDB_ADVERTISE, value: "$(PSDB_NODE_ID).psdb-worker.$(NAMESPACE).svc:50050" }
            - { name: PSDB_PEER_ADVERTISE, value: "$(PSDB_NODE_ID).psdb-worker.$(NAMESPACE).svc:50060" }
            - { name: PSDB_KUBERNETES_API, value: "kubernetes.default.svc:443" }
            - { name: PSDB_SERVICE_ACCOUNT, value: /var/run/secrets/kubernetes.io/serviceaccount }
            - name: PSDB_MASTER_PEERS
              value: "psdb-master-0.psdb-master.$(NAMESPACE).svc:50060,psdb-master-1.psdb-master.$(NAMESPACE).svc:50060,psdb-master-2.psdb-master.$(NAMESPACE).svc:50060"
          ports:
            - { name: grpc, containerPort: 50050 }
            - { name: peers, containerPort: 50060 }
            - { name: metrics, containerPort: 9100 }
          startupProbe:
            httpGet: { path: /health, port: grpc }
            periodSeconds: 2
            failureThreshold: 300
            terminationGracePeriodSeconds: 10
          livenessProbe:
            httpGet: { path: /health, port: grpc }
            periodSeconds: 10
            timeoutSeconds: 5
            terminationGracePeriodSeconds: 10
          readinessProbe:
            httpGet: { path: /ready, port: grpc }
            periodSeconds: 5
            timeoutSeconds: 5
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL] }
          resources: { requests: { cpu: "1", memory: 2Gi }, limits: { memory: 4Gi } }
          volumeMounts:
            - { name: data, mountPath: /var/lib/psdb }
            - { name: secrets, mountPath: /etc/psdb, readOnly: true }
      volumes: [{ name: secrets, secret: { secretName: psdb-worker, defaultMode: 0440 } }]
  volumeClaimTemplates:
    - metadata: { name: data }
      spec:
        accessModes: [ReadWriteOnce]
        resources: { requests: { storage: 20Gi } }
