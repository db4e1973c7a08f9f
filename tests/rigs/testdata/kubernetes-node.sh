# Functions for the nodes of the cluster that kubernetes.sh begins.
config=/root/.kube/config
mkdir -p /etc/kubernetes /etc/cni/net.d
cd /etc/kubernetes
start() {
	systemd-run --quiet --unit "${1##*/}" -p After=network-online.target -p Restart=on-failure -p RestartSec=2 \
		-p TimeoutStopSec=5 "$@"
}

# image NAME CONTEXT builds the Containerfile on standard input, and gives the image to the node.
image() {
	cat >Containerfile
	buildah --storage-driver vfs build --quiet --isolation chroot -f "$PWD/Containerfile" \
		-t "docker-archive:$PWD/image.tar:localhost/$1" "$2"
	ctr -n k8s.io images import image.tar
	rm image.tar
}

prepare_node() {
	cat >/etc/containerd/config.toml <<END
version = 2
[plugins."io.containerd.grpc.v1.cri"]
sandbox_image = "localhost/busybox:test"
disable_cgroup = true
disable_apparmor = true
disable_hugetlb_controller = true
restrict_oom_score_adj = true
cni.bin_dir = "/usr/lib/cni"
END
	cat >/etc/cni/net.d/pods.conflist <<END
{"cniVersion": "0.4.0", "name": "pods", "plugins": [{"type": "bridge", "isDefaultGateway": true,
 "ipam": {"type": "host-local", "subnet": "10.244.0.0/24"}}]}
END
	systemctl start containerd

	ctr -n k8s.io images import /shared/gofs-csi-*.docker.tar
	mkdir busybox
	cp /bin/busybox busybox
	for program in sh sleep date cp mkdir; do ln -s busybox busybox/$program; done
	# This is also the pause image. If that ignored SIGTERM, systemd would wait for it at the end of a shutdown.
	image busybox:test busybox <<END
FROM scratch
COPY . /bin/
CMD ["/bin/sh", "-c", "trap exit TERM; sleep 1000000 & wait"]
END
}

# start_kubelet FLAG... needs $config.
start_kubelet() {
	# The kubelet insists on these settings of the kernel, which is the host's. Let it believe that it has them.
	for setting in vm/overcommit_memory=1 kernel/panic=10 kernel/panic_on_oops=1; do
		file=$(mktemp)
		echo "${setting#*=}" >"$file"
		mount --bind "$file" "/proc/sys/${setting%=*}"
	done
	cat >kubelet.yaml <<END
apiVersion: kubelet.config.k8s.io/v1beta1
kind: KubeletConfiguration
authentication: {anonymous: {enabled: true}, webhook: {enabled: false}}
authorization: {mode: AlwaysAllow}
featureGates: {KubeletInUserNamespace: true}
cgroupsPerQOS: false
enforceNodeAllocatable: []
oomScoreAdj: 0
failSwapOn: false
makeIPTablesUtilChains: false
localStorageCapacityIsolation: false
evictionHard: {memory.available: "0%"}
imageGCHighThresholdPercent: 100
END
	start kubelet --kubeconfig $config --config "$PWD/kubelet.yaml" "$@"
}
