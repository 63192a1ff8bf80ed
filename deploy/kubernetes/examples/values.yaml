# The chart's values for docs/fleet/kubernetes.md.
claimNamespaces: [models]
publisher: {enabled: true}
agents:
  # A node without a pod of this Service, such as a drained one, switches without the command.
  serverService: models/model
  # Reloads the server of model-server.yaml on the agent's own node, and checks it for three seconds.
  # The next node begins when this command succeeds.
  onSwitch: |
    python3 - <<'END'
    import time
    from urllib.error import HTTPError
    from urllib.request import urlopen

    URL = "http://model.models.svc:8000"
    while True:
        try:
            urlopen(URL, data=b"", timeout=60)
            break
        except HTTPError:
            raise
        except OSError as error:
            print("waiting for the server:", error, flush=True)
            time.sleep(1)
    for second in range(3):
        time.sleep(1)
        urlopen(URL, timeout=60)
    END
