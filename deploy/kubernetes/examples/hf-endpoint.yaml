# Loads a model through the agent of its node, with an unchanged Hugging Face client.
apiVersion: v1
kind: Pod
metadata:
  name: hf-endpoint
spec:
  restartPolicy: Never
  securityContext: {runAsNonRoot: true, runAsUser: 1000, runAsGroup: 1000}
  containers:
    - name: job
      image: registry.example.com/your-image-with-huggingface-hub
      command:
        - python3
        - -c
        - from huggingface_hub import snapshot_download; print(snapshot_download("models/a"))
      env:
        - {name: HF_ENDPOINT, value: "http://p2p-hf:7181"}
        - {name: HF_HOME, value: /cache}
      volumeMounts:
        - {name: cache, mountPath: /cache}
  volumes:
    - name: cache
      emptyDir: {}
