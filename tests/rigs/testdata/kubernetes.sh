#!/bin/sh
# Turns the test machine "client" into a Kubernetes cluster of one node, with the images that the chart needs.
# There is no kube-proxy and no DNS: pods reach the API server because the node itself has its service address.
set -eu
. /shared/kubernetes-node.sh
ip address add 10.96.0.1/32 dev lo
openssl req -x509 -newkey rsa:2048 -nodes -keyout key.pem -out cert.pem -subj /CN=kubernetes \
	-addext subjectAltName=IP:10.96.0.1 2>/dev/null
token=$(openssl rand -hex 16)
echo "$token,admin,admin,system:masters" >tokens.csv
mkdir -p /root/.kube
cat >$config <<END
apiVersion: v1
kind: Config
clusters: [{name: test, cluster: {server: "https://10.96.0.1", certificate-authority-data: $(base64 -w0 cert.pem)}}]
users: [{name: admin, user: {token: "$token"}}]
contexts: [{name: test, context: {cluster: test, user: admin}}]
current-context: test
END
start etcd --data-dir /var/lib/etcd
start kube-apiserver --etcd-servers http://127.0.0.1:2379 --secure-port 443 --advertise-address 10.55.0.4 \
	--tls-cert-file "$PWD/cert.pem" --tls-private-key-file "$PWD/key.pem" --token-auth-file "$PWD/tokens.csv" \
	--service-account-key-file "$PWD/key.pem" --service-account-signing-key-file "$PWD/key.pem" \
	--service-account-issuer https://10.96.0.1 --service-cluster-ip-range 10.96.0.0/24 \
	--authorization-mode RBAC --allow-privileged

prepare_node
for name in provisioner resizer snapshotter; do
	version=$(sed -n "s/^  $name: //p" /shared/kubernetes/chart/values.yaml)
	printf 'FROM scratch\nCOPY csi-%s /main\nENTRYPOINT ["/main"]\n' $name | image "csi-$name:$version" /opt/sidecars
done

until kubectl get --raw /readyz 2>/dev/null; do sleep 2; done
kubectl create -f /opt/sidecars/crd
start kube-controller-manager --kubeconfig $config --leader-elect=false --secure-port 0 --root-ca-file "$PWD/cert.pem"
start kube-scheduler --kubeconfig $config --leader-elect=false --secure-port 0
start /opt/sidecars/snapshot-controller --kubeconfig $config
start_kubelet --node-ip 10.55.0.4
