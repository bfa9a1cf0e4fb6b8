# A pod whose application has a proxy of its own, for Kubernetes 1.29 or later. Copy `initContainers` into the template
# of your pods. The nameservers are those of the chart's release `baton` in the namespace `mq`.
#
# The proxy gets its user and the authority's certificate from a Secret in the application's namespace:
#   kubectl -n mq exec baton-proxy-0 -- grep -E '^(innerClient|tls.enable|tls.client)' /tmp/conf/server.conf >proxy.conf
#   kubectl -n mq exec baton-proxy-0 -- cat /etc/baton/tls/ca.crt >ca.crt
#   kubectl create secret generic mqproxy --from-file=proxy.conf --from-file=ca.crt
apiVersion: v1
kind: Pod
metadata:
  name: shop
spec:
  securityContext: {runAsNonRoot: true, runAsUser: 3000, runAsGroup: 3000, seccompProfile: {type: RuntimeDefault}}
  initContainers:
    - name: mqproxy
      image: baton:0.1.0
      # It starts before the application and ends after it.
      restartPolicy: Always
      # Only this pod can use it. If the application listens on 8080 itself, add another remotingListenPort.
      args: [proxy, -c, /etc/baton/tls/proxy.conf, bindAddress=127.0.0.1]
      volumeMounts: [{name: mqproxy, mountPath: /etc/baton/tls, readOnly: true}]
      env:
        # Not their Service, because the proxy has to leave a dead nameserver sooner than Kubernetes does.
        - name: NAMESRV_ADDR
          value: "baton-nameserver-0.baton.mq.svc.cluster.local:9876;\
            baton-nameserver-1.baton.mq.svc.cluster.local:9876;\
            baton-nameserver-2.baton.mq.svc.cluster.local:9876"
        - {name: BATON_LOG_FILE, value: ""}
      startupProbe:
        exec: {command: [baton, health, "http://127.0.0.1:8081/health/live"]}
        periodSeconds: 1
        failureThreshold: 30
      resources: {requests: {cpu: 50m, memory: 32Mi}}
      securityContext: {readOnlyRootFilesystem: true, allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}
  containers:
    # Stands for your application, which logs in as its own user and needs no TLS.
    # A gRPC SDK takes 127.0.0.1:8081 for its endpoint.
    - name: application
      image: baton:0.1.0
      args: [mqadmin, --sign-for-brokers, sendMessage, -t, orders, -p, hello]
      env: [{name: NAMESRV_ADDR, value: "127.0.0.1:8080"}]
      volumeMounts: [{name: login, mountPath: /etc/baton, readOnly: true}]
      securityContext: {allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}
  volumes:
    - {name: mqproxy, secret: {secretName: mqproxy}}
    # Its profile.yml has the user's accessKey and secretKey.
    - {name: login, secret: {secretName: shop}}
  restartPolicy: Never
