package driver

import (
	"context"
	"fmt"

	kubelet "k8s.io/kubelet/pkg/apis/pluginregistration/v1"
)

// registration introduces the node service to the kubelet, which calls every socket that appears in its directory
// plugins_registry. Many drivers leave this to a sidecar, node-driver-registrar.
type registration struct {
	kubelet.UnimplementedRegistrationServer
	*Config
	stop context.CancelCauseFunc // ends Serve with an error
}

// GetInfo names no endpoint, which tells the kubelet to send its CSI calls to this same socket.
func (r *registration) GetInfo(context.Context, *kubelet.InfoRequest) (*kubelet.PluginInfo, error) {
	return &kubelet.PluginInfo{Type: kubelet.CSIPlugin, Name: r.Name, SupportedVersions: []string{"1.0.0"}}, nil
}

// NotifyRegistrationStatus stops the driver after a refusal, so that its pod shows the failure and is restarted.
func (r *registration) NotifyRegistrationStatus(
	_ context.Context, q *kubelet.RegistrationStatus) (*kubelet.RegistrationStatusResponse, error) {

	if !q.PluginRegistered {
		r.stop(fmt.Errorf("the kubelet refused to register the driver %s: %s", r.Name, q.Error))
	}
	return &kubelet.RegistrationStatusResponse{}, nil
}
