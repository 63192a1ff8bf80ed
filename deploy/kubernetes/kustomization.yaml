# Three trackers, and an agent on each node: kubectl apply -k deploy/kubernetes, then invite.sh
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources: [trackers.yaml, agents.yaml]
images:
  # Where you have pushed the image of deploy/container/Containerfile.
  - &image {name: p2p-cluster, newName: registry.example.com/p2p-cluster, newTag: 0.11.0}
  - {<<: *image, name: registry.example.com/p2p-cluster} # for peers.yaml and the examples
