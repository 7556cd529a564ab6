# A daily backup. docs/operations/deploy.md says how to make the Secret.
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: quorate-backups
spec:
  accessModes: [ReadWriteOnce]
  resources:
    requests: {storage: 80Gi} # for one backup more than --keep; twice that with --incremental
---
apiVersion: batch/v1
kind: CronJob
metadata:
  name: quorate-backup
spec:
  schedule: "0 3 * * *"
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      backoffLimit: 6
      podFailurePolicy:
        rules: # a retry would hide a gap in the history
          - {action: FailJob, onExitCodes: {operator: In, values: [8]}}
      activeDeadlineSeconds: 43200 # a job that hangs would prevent all later ones
      template:
        metadata:
          labels: {app.kubernetes.io/name: quorate-backup} # not the replicas', whose disruption budget counts by it
        spec:
          restartPolicy: Never
          automountServiceAccountToken: false
          enableServiceLinks: false
          securityContext:
            runAsNonRoot: true
            runAsUser: 10001
            runAsGroup: 10001
            fsGroup: 10001
            fsGroupChangePolicy: OnRootMismatch
            seccompProfile: {type: RuntimeDefault}
          containers:
            - name: backup
              image: quorate
              command:
                - sh
                - -ec
                - |
                  install -m 600 /secret/* /client  # fsGroup opens a Secret's files to the group
                  exec quorate backup /client /backups --keep 7 $OPTIONS
              env:
                - {name: OPTIONS, value: ""} # for increments: --incremental --full-after 86400
              securityContext:
                allowPrivilegeEscalation: false
                readOnlyRootFilesystem: true
                capabilities: {drop: [ALL]}
              volumeMounts:
                - {name: secret, mountPath: /secret, readOnly: true}
                - {name: client, mountPath: /client}
                - {name: backups, mountPath: /backups}
          volumes:
            - {name: secret, secret: {secretName: quorate-backup}}
            - {name: client, emptyDir: {medium: Memory}}
            - {name: backups, persistentVolumeClaim: {claimName: quorate-backups}}
