// Package serviceaccount is a stub for the API server's package, which imports a client for every
// Kubernetes resource. Only CEL rules that use an authorizer need it, and CustomResourceDefinition
// rules cannot.
package serviceaccount

import "k8s.io/apiserver/pkg/authentication/user"

// ServiceAccountInfo names a service account.
type ServiceAccountInfo struct{ Name, Namespace string }

// UserInfo is the user that the service account acts as.
func (s *ServiceAccountInfo) UserInfo() user.Info {
	return &user.DefaultInfo{Name: "system:serviceaccount:" + s.Namespace + ":" + s.Name}
}
