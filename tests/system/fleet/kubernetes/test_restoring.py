"""The section "Restore" of docs/fleet/kubernetes.md on a real Kubernetes."""

import base64
import time

import pytest
from fleet.installation import TRACKERS, WAIT_S, Installation
from waiting import succeeding

pytestmark = pytest.mark.slow

IDENTITIES = "p2p-publisher p2p-backup p2p-metrics"


def keys_of(p2p):
    secrets = p2p.cluster.get(f"secrets {IDENTITIES}")["items"]
    return p2p.agents(), [one["data"]["key.pem"] for one in secrets]


def cluster_name(p2p):
    return base64.b64decode(p2p.cluster.get("secret p2p-join")["data"]["cluster"]).decode()


def provide_a_fourth_volume(cluster):
    """The three that the cluster provides must stay free for the trackers."""
    cluster.on("node1", "mkdir -p /var/lib/backups; rm -rf /var/lib/backups/*")
    there = {"key": "kubernetes.io/hostname", "operator": "In", "values": ["node1"]}
    spec = {
        "capacity": {"storage": "100Gi"},
        "accessModes": ["ReadWriteOnce"],
        "storageClassName": "local",
        "claimRef": {"namespace": "default", "name": "p2p-backups"},
        "local": {"path": "/var/lib/backups"},
        "nodeAffinity": {"required": {"nodeSelectorTerms": [{"matchExpressions": [there]}]}},
    }
    cluster.shell("kubectl delete pv backups --ignore-not-found")
    volume = {"apiVersion": "v1", "kind": "PersistentVolume", "metadata": {"name": "backups"}}
    cluster.apply({**volume, "spec": spec})


def wait_for_a_backup(p2p):
    """Wait for one that begins after this call."""
    now_s = time.time()

    def is_taken():
        assert (p2p.status()["last_backup_s"] or 0) > now_s

    succeeding(is_taken, WAIT_S)


def test_the_cluster_comes_back_from_its_backup(cluster, figures):
    p2p = Installation(cluster)
    p2p.wipe()
    provide_a_fourth_volume(cluster)
    cluster.shell("kubectl create namespace models")
    values = "backup.enabled=true,backup.every=5s,backup.keep=1000,metrics.enabled=true"
    cluster.shell(f"{p2p.command('Install', 'helm')} --set {values}")
    p2p.settle()
    p2p.paste("Serve a model")
    assert p2p.release("before")[0]
    keys = keys_of(p2p)
    wait_for_a_backup(p2p)
    copy_out, copy_in = p2p.guide("Copy the backups")
    lose, restore = p2p.guide("Restore")
    cluster.shell(copy_out)

    # All volumes are lost, and the backups come back from their copy.
    began_s = time.monotonic()
    cluster.provide_volumes()
    p2p.kubectl(f"delete pvc data-{TRACKERS[0]} --wait=false")
    cluster.shell(lose.replace("delete pod", f"delete pod {TRACKERS[0]}"))
    p2p.kubectl("exec deploy/p2p-backup -- sh -c 'rm /data/backups/p2p-*'")
    cluster.shell(copy_in)
    cluster.shell(restore)
    p2p.settle()
    figures(f"all volumes: back after {time.monotonic() - began_s:.0f} s")
    assert cluster_name(p2p) == "p2p-b"
    assert keys_of(p2p) == keys
    assert "team/a" in p2p.operate("ls")
    assert p2p.release("after")[0]
    p2p.wait_until_all_serve("after")
    wait_for_a_backup(p2p)

    # A majority is lost while the values are still set. The first tracker survives.
    cluster.provide_volumes()
    cluster.shell(lose)

    def is_refused():
        assert "give restore.cluster a new name" in p2p.kubectl(f"logs {TRACKERS[1]}")

    succeeding(is_refused, WAIT_S)
    began_s = time.monotonic()
    cluster.shell(restore.replace("p2p-b", "p2p-c"))
    p2p.settle()
    figures(f"a majority: back after {time.monotonic() - began_s:.0f} s")
    assert cluster_name(p2p) == "p2p-c"
    assert keys_of(p2p) == keys
    assert "outdated-p2p-b-1" in p2p.kubectl(f"exec {TRACKERS[0]} -- ls /data")
    p2p.wipe()
