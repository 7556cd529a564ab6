# Four replicas. docs/operations/deploy.md says how each gets its folder.
# Scaling the StatefulSet changes no members: `quorate member` does (docs/operations/members.md).
apiVersion: v1
kind: Service
metadata:
  name: quorate
  labels: {app.kubernetes.io/name: quorate}
spec:
  clusterIP: None
  publishNotReadyAddresses: true # no replica is ready before it has found the others
  selector: {app.kubernetes.io/name: quorate}
  ports:
    - {name: metrics, port: 9710}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: quorate
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app.kubernetes.io/name: quorate}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: quorate
spec:
  serviceName: quorate
  replicas: 4
  podManagementPolicy: Parallel # in order, the first would wait for a quorum for ever
  # With Parallel, a rolling update stops a pod even while another is down. Restart with `quorate rolling`.
  updateStrategy: {type: OnDelete}
  selector:
    matchLabels: {app.kubernetes.io/name: quorate}
  template:
    metadata:
      labels: {app.kubernetes.io/name: quorate}
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: {app.kubernetes.io/name: quorate}
      securityContext:
        runAsNonRoot: true
        runAsUser: 10001
        runAsGroup: 10001
        fsGroup: 10001
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: {type: RuntimeDefault}
      initContainers:
        # The key is on the replica's own volume, not in a Secret, which all four pods would have to mount. And a pod
        # that has lost its volume waits here, instead of voting as if it had never voted.
        - name: folder
          image: quorate
          command:
            - sh
            - -ec
            - |
              until [ -d /data/replica ]; do echo "waiting for /data/replica"; sleep 5; done
              chmod -R go-rwx /data/replica  # fsGroup may have opened the key to the group
          securityContext: &confined
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts: &data
            - {name: data, mountPath: /data}
      containers:
        - name: replica
          image: quorate
          args: [replica, /data/replica, --log-format, json, --metrics, "0.0.0.0:9710", --idle-after-leaving]
          ports:
            - {name: metrics, containerPort: 9710}
          resources:
            requests: {cpu: "1", memory: 1Gi}
          readinessProbe:
            httpGet: {path: /readyz, port: metrics}
            periodSeconds: 5
            timeoutSeconds: 4
          # Five minutes, so that a long operation gets no replica killed.
          livenessProbe:
            httpGet: {path: /livez, port: metrics}
            periodSeconds: 10
            timeoutSeconds: 4
            failureThreshold: 30
          securityContext: *confined
          volumeMounts: *data
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 10Gi}
