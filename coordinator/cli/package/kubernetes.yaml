# Three servers on Kubernetes 1.32 or later. docs/operate/containers.md shows how to make the secret "seriatim".
apiVersion: v1
kind: Service
metadata:
  name: seriatim-peers
spec:
  clusterIP: None
  # No server is ready before it has found a second one.
  publishNotReadyAddresses: true
  selector: {app: seriatim}
  ports:
    - {name: peers, port: 5434}
    - {name: node, port: 5435}
---
apiVersion: v1
kind: Service
metadata:
  name: seriatim
spec:
  selector: {app: seriatim}
  ports:
    - {name: sql, port: 5433}
    - {name: http, port: 8086}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: seriatim
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app: seriatim}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: seriatim
spec:
  serviceName: seriatim-peers
  replicas: 3
  # A pod's ordinal is its member number.
  ordinals: {start: 1}
  podManagementPolicy: Parallel
  selector:
    matchLabels: {app: seriatim}
  template:
    metadata:
      labels: {app: seriatim}
    spec:
      automountServiceAccountToken: false
      # Their variables would begin with SERIATIM_, like those of flags.
      enableServiceLinks: false
      # The wait of preStop, and a minute for the stop itself.
      terminationGracePeriodSeconds: 660
      securityContext:
        runAsNonRoot: true
        runAsUser: 10001
        runAsGroup: 10001
        fsGroup: 10001
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: {type: RuntimeDefault}
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: {app: seriatim}
      containers:
        - name: seriatim
          # Put in the registry that you have pushed the image to.
          image: registry.example/seriatim:0.6.0
          args:
            - server
            - --peers=seriatim-1.seriatim-peers,seriatim-2.seriatim-peers,seriatim-3.seriatim-peers
            - --tls=/etc/seriatim/seriatim.pem
            - --superuser-password-file=/etc/seriatim/password
            - --raft-addr=0.0.0.0:5434
            - --sql-addr=0.0.0.0:5433
            - --http-addr=0.0.0.0:8086
          env:
            - name: SERIATIM_MEMBER
              valueFrom:
                fieldRef: {fieldPath: "metadata.labels['apps.kubernetes.io/pod-index']"}
          ports:
            - {name: sql, containerPort: 5433}
            - {name: peers, containerPort: 5434}
            - {name: node, containerPort: 5435}
            - {name: http, containerPort: 8086}
          startupProbe:
            httpGet: {path: /livez, port: http}
            failureThreshold: 60
          livenessProbe:
            httpGet: {path: /livez, port: http}
            timeoutSeconds: 5
          readinessProbe:
            httpGet: {path: /readyz, port: http}
            periodSeconds: 5
            timeoutSeconds: 5
          lifecycle:
            preStop:
              exec:
                command: [seriatim, safe-to-stop, "--http-addr=127.0.0.1:8086", --wait=10min]
          # The server sizes its memory by the limit.
          resources:
            requests: {cpu: "2", memory: 8Gi}
            limits: {memory: 8Gi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: data, mountPath: /var/lib/seriatim}
            - {name: secret, mountPath: /etc/seriatim, readOnly: true}
            - {name: tmp, mountPath: /tmp}
      volumes:
        - name: secret
          # 0440: the server refuses a key that everybody can read.
          secret: {secretName: seriatim, defaultMode: 288}
        - name: tmp
          emptyDir: {}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 100Gi}
