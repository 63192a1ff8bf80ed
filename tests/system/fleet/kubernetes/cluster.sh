#!/bin/bash
# A real Kubernetes on one machine. It needs Debian 12, root, cgroup v1 and micromamba.
# $KUBE_TEST_CACHE holds the downloads, and $KUBE_TEST_DIR holds one cluster.
#   cluster.sh download                 fetches the programs and a stand-in for the base image
#   cluster.sh wheels REQUIREMENT...    fetches packages for pip, and prints their directory
#   cluster.sh up                       starts the control plane
#   cluster.sh hold                     does the same, and runs `down` when its input ends
#   cluster.sh build NAME SOURCE WHEELS builds an image, and gives it to the nodes
#   cluster.sh start N, crash N         boots node N (1 to 9), or kills all its processes
#   cluster.sh run COMMAND              runs kubectl, helm or bash beside the control plane
#   cluster.sh on N COMMAND             runs a command on node N
#   cluster.sh down                     ends and removes everything but the downloads
# The cluster has its own namespaces and cgroups, read-only kernel settings, and no route out.
set -euo pipefail
export KUBE_TEST_CACHE=${KUBE_TEST_CACHE:-${XDG_CACHE_HOME:-$HOME/.cache}/tracker-raft-kubernetes}
SELF=$(realpath "$0") CACHE=$KUBE_TEST_CACHE STATE=${KUBE_TEST_DIR:?name a directory}/state
API=10.99.0.1
BASE=docker.io/library/python:3.15-slim
TOOLS=(kubernetes-server=1.34 kubernetes-client=1.34 kubernetes-helm etcd coredns)
PACKAGES=(containerd runc containernetworking-plugins podman iptables iproute2 debootstrap)
export KUBECONFIG=$STATE/kubeconfig KUBECACHEDIR=$STATE/kubectl PATH=$CACHE/tools/bin:$PATH
export CONTAINERS_CONF=$STATE/containers.conf HELM_{CACHE,CONFIG,DATA}_HOME=$STATE/helm

fail() { echo "$*" >&2; exit 1; }
retry() { for _ in $(seq 1000); do "$@" &>/dev/null && return; sleep 0.3; done; "$@"; }
daemon() { "$@" >>"/var/log/$1.log" 2>&1 & } # The logs end up in $STATE/MACHINE/var/log.
idle() { while :; do sleep 1000 & wait; done; }

# -- downloads: the only steps that use the machine's network ---------------------------------------

download() {
  if [ "$(dpkg-query -Wf '${db:Status-Status}\n' "${PACKAGES[@]}" 2>&1 | sort -u)" != installed ]; then
    grep -qs 'exit 101' /usr/sbin/policy-rc.d ||
      fail "apt would start services on this machine, so install these yourself: ${PACKAGES[*]}"
    apt-get update -qq
    DEBIAN_FRONTEND=noninteractive apt-get install -qqy --no-install-recommends "${PACKAGES[@]}"
  fi
  if [ "$(cat "$CACHE/tools/complete" 2>/dev/null)" != "${TOOLS[*]}" ]; then
    rm -rf "$CACHE/tools" "$CACHE/python"
    micromamba create -qy -p "$CACHE/python" -c conda-forge python=3.15 pip
    micromamba create -qy -p "$CACHE/tools" -c conda-forge "${TOOLS[@]}"
    echo "${TOOLS[*]}" >"$CACHE/tools/complete"
  fi
  [ -e "$CACHE/base.tar" ] || download_base "$CACHE/part"
}

download_base() { # DIRECTORY. The stand-in is Debian with Python 3.15, and its pip reads /wheels.
  rm -rf "$1"
  micromamba create -qy -p "$1/usr/local" --relocate-prefix /usr/local -c conda-forge python=3.15 pip
  mirrors() { apt-get indextargets --format '$(REPO_URI) $(RELEASE)' 'Label: Debian' | grep -v -- '-updates$'; }
  mirrors >/dev/null || apt-get update -qq
  read -r mirror suite < <(mirrors)
  unshare --mount debootstrap --variant=minbase "$suite" "$1" "$mirror" >/dev/null
  printf '[global]\nno-index = true\nfind-links = /wheels\n' >"$1/etc/pip.conf"
  tar -C "$1" --exclude '*.deb' -cf "$1.tar" .
  rm -rf "$1"
  mv "$1.tar" "$CACHE/base.tar"
}

wheels() { # REQUIREMENT... Other requirements get another directory.
  directory=$CACHE/wheels-$(printf '%s\n' "$@" | sort -u | sha256sum | cut -c-16)
  if [ ! -d "$directory" ]; then
    rm -rf "$CACHE/part"
    "$CACHE/python/bin/python3" -m pip download -qq -d "$CACHE/part" "$@" >&2
    mv "$CACHE/part" "$directory"
  fi
  echo "$directory"
}

# -- isolation --------------------------------------------------------------------------------------

cgroups() { # NAME: a child of this process's cgroup, for each controller
  awk -F: -v name="$1" '$2 && $2 !~ /=/ {print "/sys/fs/cgroup/" $2 $3 "/" name}' /proc/self/cgroup
}

enter() { # CGROUP...
  for d; do
    mkdir -p "$d"
    [ ! -e "$d/cpuset.cpus" ] || cp "$d"/../cpuset.{cpus,mems} "$d"
    echo $BASHPID >"$d/cgroup.procs"
  done
}

boot() { # FUNCTION [NUMBER]: runs it as process 1 of new namespaces
  setsid unshare --net --mount --pid --uts --ipc --cgroup --fork --mount-proc \
    "$SELF" inside "$@" </dev/null &>"$STATE/$1${2:-}.log" &
  retry pgrep -P $!
  pgrep -P $! >"$STATE/$1${2:-}.pid"
}

isolate() { # MACHINE
  hostname "$1"
  ip link set lo up
  umount -Rl /sys
  mount -t sysfs -o ro sysfs /sys
  for d in /sys/fs/cgroup /run /dev/shm; do mount -t tmpfs tmpfs $d; done
  for d in $(cgroups ""); do mount -m -t cgroup -o "$(basename "$d")" cgroup "$d"; done
  mount -B -o ro /proc/sys /proc/sys
  mount -B /proc/sys/net /proc/sys/net # These settings belong to the network namespace.
  mount -o remount,bind,rw /proc/sys/net
  for d in /var/lib /var/log /var/tmp /etc/cni; do mkdir -p "$STATE/$1$d"; mount -B "$STATE/$1$d" $d; done
  for d in resolv.conf hosts; do mount -B "$STATE/$d" /etc/$d; done
  sysctl -qw net.ipv4.ip_forward=1
}

up() {
  [ -d /sys/fs/cgroup/memory ] || fail "this needs cgroup v1"
  mkdir -p "$STATE/images"
  cgroups "tracker-raft-kubernetes-$$" >"$STATE/cgroups"
  echo "nameserver $API" >"$STATE/resolv.conf"
  echo "127.0.0.1 localhost" >"$STATE/hosts"
  printf '%s\n' '[containers]' 'default_ulimits = ["nofile=16384:16384", "nproc=4096:4096"]' \
    '[engine]' 'cgroup_manager = "cgroupfs"' 'events_logger = "file"' >"$CONTAINERS_CONF"
  (enter $(<"$STATE/cgroups"); boot control)
  # On a busy machine, the cluster counts as eight processes.
  echo 8192 >"$(grep -E '/cgroup/cpu[/,]' "$STATE/cgroups")/cpu.shares"
  until [ -e "$STATE/ready" ]; do
    kill -0 "$(<"$STATE/control.pid")" || fail "the control plane ended: $(tail "$STATE/control.log")"
    sleep 0.3
  done
}

run() {
  [ -e "$STATE/ready" ] && grep -qsx "$(<"$STATE/control.pid")" "$(head -1 "$STATE/cgroups")/cgroup.procs" ||
    fail "no cluster runs in $STATE; run 'down', then 'up'"
  enter $(<"$STATE/cgroups")
  exec nsenter --all --target "$(<"$STATE/control.pid")" --wd="$PWD" "$@"
}

down() { # With process 1 go all processes, mounts and links of its namespaces.
  [ -e "$STATE/cgroups" ] || return 0
  for d in $(<"$STATE/cgroups"); do
    [ -d "$d" ] || continue
    xargs -r kill -KILL <"$d/cgroup.procs" 2>/dev/null || true
    retry find "$d" -depth -type d -delete
  done
  # The list of cgroups goes last, so that an interrupted `down` can be repeated.
  find "$STATE" -mindepth 1 -maxdepth 1 ! -name cgroups -exec rm -rf {} +
  rm -r "$STATE"
  rmdir --ignore-fail-on-non-empty "$KUBE_TEST_DIR"
}

# -- inside the namespaces --------------------------------------------------------------------------

control() {
  isolate control
  cd "$STATE"
  ip link add lan address 02:00:00:00:00:10 type bridge
  ip address add $API/24 dev lan
  ip link set lan up
  token=$(openssl rand -hex 16)
  echo "$token,admin,admin,system:masters" >tokens
  openssl genrsa -out accounts.key
  kubectl config set-cluster c --server https://$API:6443 --certificate-authority apiserver.crt
  kubectl config set-credentials c --token "$token"
  kubectl config set-context c --cluster c --user c
  kubectl config use-context c
  daemon etcd --data-dir /var/lib/etcd
  daemon kube-apiserver --etcd-servers http://127.0.0.1:2379 --{bind,advertise}-address=$API \
    --cert-dir . --token-auth-file tokens --authorization-mode RBAC \
    --service-cluster-ip-range 10.96.0.0/24 --kubelet-preferred-address-types InternalIP \
    --service-account-{key,signing-key}-file=accounts.key --service-account-issuer local
  retry kubectl get --raw /readyz
  daemon kube-controller-manager --kubeconfig kubeconfig --leader-elect=false \
    --flex-volume-plugin-dir /run/plugins --root-ca-file apiserver.crt --pvclaimbinder-sync-period 2s \
    --node-monitor-period 2s --node-monitor-grace-period 20s
  daemon kube-scheduler --kubeconfig kubeconfig --leader-elect=false
  # Like many clusters, this one caches the addresses of pods for 30 s. No other name resolves.
  printf 'cluster.local {\nbind %s\ncache 30\nkubernetes {\nkubeconfig kubeconfig c\nttl 30\n}\n}\n' $API >Corefile
  printf '. {\nbind %s\ntemplate ANY ANY {\nrcode NXDOMAIN\n}\n}\n' $API >>Corefile
  daemon coredns
  kubectl create -f - <<END
---
{apiVersion: storage.k8s.io/v1, kind: StorageClass, provisioner: kubernetes.io/no-provisioner,
 volumeBindingMode: WaitForFirstConsumer,
 metadata: {name: local, annotations: {storageclass.kubernetes.io/is-default-class: "true"}}}
END
  touch ready
  idle
}

node() { # NUMBER
  isolate "node$1"
  mount --make-rshared /
  cd /run
  retry ip address add "$API$1/24" dev eth0
  ip link set eth0 up
  ip route add default via $API
  # The kubelet insists on these global settings. It sees plain files instead, and may write none.
  for s in vm/overcommit_memory=1 vm/panic_on_oom=0 kernel/panic=10 kernel/panic_on_oops=1; do
    echo "${s#*=}" >"${s#*/}"
    mount -B "${s#*/}" "/proc/sys/${s%=*}"
  done
  mkdir -p /etc/cni/net.d
  cat >/etc/cni/net.d/pods.conflist <<END
{"cniVersion": "0.4.0", "name": "pods", "plugins": [
 {"type": "bridge", "isDefaultGateway": true, "hairpinMode": true,
  "ipam": {"type": "host-local", "subnet": "10.244.$1.0/24"}},
 {"type": "portmap", "capabilities": {"portMappings": true}}]}
END
  cat >containerd.toml <<END
version = 2
disabled_plugins = ["io.containerd.internal.v1.opt"]
[plugins."io.containerd.grpc.v1.cri"]
sandbox_image = "localhost/pause:1"
restrict_oom_score_adj = true
cni.bin_dir = "/usr/lib/cni"
registry.config_path = "/var/lib/certs.d"
END
  cat >kubelet.yaml <<END
--- {apiVersion: kubelet.config.k8s.io/v1beta1, kind: KubeletConfiguration, protectKernelDefaults: true,
 oomScoreAdj: 0, maxOpenFiles: $(ulimit -Hn), clusterDNS: [$API], clusterDomain: cluster.local,
 volumePluginDir: /run/plugins, imageGCHighThresholdPercent: 100, evictionHard: {memory.available: 1Mi},
 nodeLeaseDurationSeconds: 12, syncFrequency: 10s,
 authorization: {mode: AlwaysAllow}, authentication: {anonymous: {enabled: true}, webhook: {enabled: false}}}
END
  daemon containerd --config containerd.toml
  retry ctr version
  load
  daemon kubelet --config kubelet.yaml --kubeconfig "$KUBECONFIG" --node-ip "$API$1"
  daemon kube-proxy --kubeconfig "$KUBECONFIG" --oom-score-adj 0 --conntrack-max-per-core 0
  idle
}

load() { # Imports the images that this node lacks. No registry holds them.
  for archive in "$STATE"/images/*.tar; do
    [ "/var/lib/loaded-${archive##*/}" -nt "$archive" ] || ctr -n k8s.io images import "$archive"
    touch "/var/lib/loaded-${archive##*/}"
  done
}

on() { nsenter --all --target "$(<"$STATE/node$1.pid")" "${@:2}"; }

build() { # NAME SOURCE WHEELS
  if ! podman image exists localhost/pause:1; then
    podman import -q -c 'ENV PATH=/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin' "$CACHE/base.tar" $BASE
    printf 'FROM %s\nCMD ["sleep", "infinity"]\n' $BASE | podman build -q -t localhost/pause:1 -
  fi
  archive=$STATE/images/${1//[\/:]/_}
  podman build --volume "$3:/wheels:ro" --iidfile "$archive.new" -t "$1" \
    -f "$2/deploy/container/Containerfile" "$2"
  if ! cmp -s "$archive.new" "$archive.id"; then
    rm -f "$archive.tar"
    podman save -qm -o "$archive.tar" "$1" $BASE localhost/pause:1
    mv "$archive.new" "$archive.id"
  fi
  for n in {1..9}; do [ ! -e "$STATE/node$n.pid" ] || on $n "$SELF" inside load; done
}

start() { # NUMBER. A node that ran before keeps its disk.
  [ ! -e "$STATE/node$1.pid" ] || return 0
  (enter $(cgroups "node$1"); boot node "$1")
  ip link add "node$1" master lan up type veth peer eth0 address "02:00:00:00:00:0$1" netns "$(<"$STATE/node$1.pid")"
  ip route replace "10.244.$1.0/24" via "$API$1"
}

crash() { # NUMBER. The link goes first, so that the others get no reset, as in a power cut.
  [ -e "$STATE/node$1.pid" ] || return 0
  ip link delete "node$1"
  kill -KILL "$(<"$STATE/node$1.pid")"
  retry test ! -e "/proc/$(<"$STATE/node$1.pid")"
  rm "$STATE/node$1.pid"
}

case ${1:-} in
download | wheels) mkdir -p "$CACHE"; exec 9>"$CACHE/lock"; flock 9; "$@" ;;
up | hold)
  [ ! -e "$STATE" ] || fail "$STATE exists; run 'down' first"
  trap down EXIT
  up
  if [ "$1" = up ]; then trap - EXIT; else echo ready; cat >/dev/null; fi ;;
run) run "${@:2}" ;;
down) down ;;
build | start | crash | on) run "$SELF" inside "$@" ;;
inside) # Process 1 is this script only in the cluster's namespaces.
  grep -qa 'cluster\.sh.inside' /proc/1/cmdline || fail "only for this script"
  "${@:2}" ;;
*) sed -n '2,13s/^# //p' "$SELF"; exit 2 ;;
esac
