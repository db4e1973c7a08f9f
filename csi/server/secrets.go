package server

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"time"
)

// Secrets reads and changes the Secrets of the pod's namespace. For two requests, Kubernetes's client library is
// not worth its size.
type Secrets struct {
	client    *http.Client
	url       string // of the collection
	tokenFile string
}

// serviceAccount is where a pod has its credentials.
const serviceAccount = "/var/run/secrets/kubernetes.io/serviceaccount/"

// InCluster returns the Secrets of the pod that this process runs in.
func InCluster() (Secrets, error) {
	authority, err := os.ReadFile(serviceAccount + "ca.crt")
	if err != nil {
		return Secrets{}, fmt.Errorf("this has to run in a pod with a service account: %w", err)
	}
	namespace, err := os.ReadFile(serviceAccount + "namespace")
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(authority)
	server := net.JoinHostPort(os.Getenv("KUBERNETES_SERVICE_HOST"), os.Getenv("KUBERNETES_SERVICE_PORT"))
	transport := &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots}}
	return Secrets{&http.Client{Timeout: 30 * time.Second, Transport: transport},
		"https://" + server + "/api/v1/namespaces/" + string(namespace) + "/secrets/", serviceAccount + "token"}, err
}

// Get returns the data of a Secret.
func (s Secrets) Get(ctx context.Context, name string) (map[string]string, error) {
	return s.do(ctx, http.MethodGet, name, nil)
}

// Set changes some keys of a Secret.
func (s Secrets) Set(ctx context.Context, name string, data map[string]string) error {
	patch, err := json.Marshal(map[string]any{"stringData": data})
	if err == nil {
		_, err = s.do(ctx, http.MethodPatch, name, patch)
	}
	return err
}

func (s Secrets) do(ctx context.Context, method, name string, body []byte) (map[string]string, error) {
	token, err := os.ReadFile(s.tokenFile) // the kubelet replaces it from time to time
	if err != nil {
		return nil, err
	}
	q, err := http.NewRequestWithContext(ctx, method, s.url+name, bytes.NewReader(body))
	if err != nil {
		return nil, err
	}
	q.Header.Set("Authorization", "Bearer "+string(token))
	q.Header.Set("Content-Type", "application/merge-patch+json")
	r, err := s.client.Do(q)
	if err != nil {
		return nil, err
	}
	defer r.Body.Close()
	var reply struct {
		Data    map[string][]byte
		Message string // of a refusal
	}
	err = json.NewDecoder(io.LimitReader(r.Body, 8<<20)).Decode(&reply)
	if err != nil || r.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("cannot use the Secret %s: %s %s", name, r.Status, reply.Message)
	}
	data := map[string]string{}
	for key, value := range reply.Data {
		data[key] = string(value)
	}
	return data, nil
}
