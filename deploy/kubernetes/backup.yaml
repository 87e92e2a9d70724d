# Backs up the cluster of psdb.yaml to S3 each night, verifies the backup, and prunes old ones.
# docs/kubernetes.md says how to create the secrets psdb-backup and psdb-ca.
apiVersion: batch/v1
kind: CronJob
metadata: { name: psdb-backup, labels: { app: psdb } }
spec:
  schedule: "0 3 * * *"
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      backoffLimit: 2
      # A run that hangs would keep all later ones from starting.
      activeDeadlineSeconds: 72000
      template:
        metadata: { labels: { app: psdb, role: backup } }
        spec:
          restartPolicy: Never
          automountServiceAccountToken: false
          securityContext:
            runAsNonRoot: true
            runAsUser: 999
            fsGroup: 999
            seccompProfile: { type: RuntimeDefault }
          containers:
            - name: backup
              image: psdb
              imagePullPolicy: IfNotPresent
              # With -e, old backups go only for a verified one.
              command: [sh, -ec]
              args:
                - |
                  psdb --masters "$MASTERS" backup "$BACKUP_DIRECTORY" $BACKUP_OPTIONS
                  psdb backup verify "$BACKUP_DIRECTORY"
                  psdb backup prune "$BACKUP_DIRECTORY" keep=7 older_than=30d --yes
              # BACKUP_DIRECTORY, the variables of S3, PSDB_USER, PSDB_PASSWORD and PSDB_BACKUP_KEY.
              # An encrypted cluster needs that key, or BACKUP_OPTIONS=--plain-text.
              envFrom: [{ secretRef: { name: psdb-backup } }]
              env:
                - name: NAMESPACE
                  valueFrom: { fieldRef: { fieldPath: metadata.namespace } }
                - { name: MASTERS, value: "psdb.$(NAMESPACE).svc:50050" }
                - { name: PSDB_CA, value: /etc/psdb/ca.pem }
              securityContext:
                allowPrivilegeEscalation: false
                readOnlyRootFilesystem: true
                capabilities: { drop: [ALL] }
              resources: { requests: { cpu: 500m, memory: 512Mi }, limits: { memory: 2Gi } }
              volumeMounts:
                - { name: ca, mountPath: /etc/psdb, readOnly: true }
                # The trial restore needs as much space as the data.
                - { name: scratch, mountPath: /tmp }
          volumes:
            - { name: ca, secret: { secretName: psdb-ca } }
            - { name: scratch, emptyDir: {} }
