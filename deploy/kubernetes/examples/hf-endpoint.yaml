# Loads a model through the agent of its node, with an unchanged Hugging Face client.
apiVersion: v1
kind: Pod
metadata:
  name: hf-endpoint
spec:
  restartPolicy: Never
  securityContext:
    runAsNonRoot: true
    runAsUser: 1000
    runAsGroup: 1000
    seccompProfile: {type: RuntimeDefault}
  initContainers:
    # On a new node this pod may start before the agent, and clients do not wait for their endpoint.
    - name: wait-for-agent
      image: docker.io/library/python:3.15-slim
      securityContext:
        allowPrivilegeEscalation: false
        capabilities: {drop: [ALL]}
      command:
        - python3
        - -c
        - |
          import socket, time
          while True:
              try:
                  socket.create_connection(("p2p-hf", 7181), 2).close()
                  break
              except OSError as error:
                  print("waiting for the agent of this node:", error, flush=True)
                  time.sleep(1)
  containers:
    - name: job
      image: registry.example.com/your-image-with-huggingface-hub
      securityContext:
        allowPrivilegeEscalation: false
        capabilities: {drop: [ALL]}
      command:
        - python3
        - -c
        - from huggingface_hub import snapshot_download; print(snapshot_download("team/a"))
      env:
        - {name: HF_ENDPOINT, value: "http://p2p-hf:7181"}
        - {name: HF_HUB_DISABLE_XET, value: "1"}
        - {name: HF_HOME, value: /cache}
      volumeMounts:
        - {name: cache, mountPath: /cache}
  volumes:
    - name: cache
      emptyDir: {}
