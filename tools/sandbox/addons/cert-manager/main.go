// The controllers of cert-manager that issue certificates from CA and self-signed issuers. The
// upstream binary also links ACME and the cloud SDKs, and its module is not published.
//
// Usage: cert-manager KUBECONFIG HEALTH-ADDRESS
package main

import (
	"context"
	"log"
	"net/http"
	"os"

	"github.com/cert-manager/cert-manager/pkg/controller"
	_ "github.com/cert-manager/cert-manager/pkg/controller/certificaterequests/approver"
	_ "github.com/cert-manager/cert-manager/pkg/controller/certificaterequests/ca"
	_ "github.com/cert-manager/cert-manager/pkg/controller/certificaterequests/selfsigned"
	_ "github.com/cert-manager/cert-manager/pkg/controller/certificates/issuing"
	_ "github.com/cert-manager/cert-manager/pkg/controller/certificates/keymanager"
	_ "github.com/cert-manager/cert-manager/pkg/controller/certificates/readiness"
	_ "github.com/cert-manager/cert-manager/pkg/controller/certificates/requestmanager"
	_ "github.com/cert-manager/cert-manager/pkg/controller/certificates/trigger"
	_ "github.com/cert-manager/cert-manager/pkg/controller/issuers"
	_ "github.com/cert-manager/cert-manager/pkg/issuer/ca"
	_ "github.com/cert-manager/cert-manager/pkg/issuer/selfsigned"
)

func main() {
	ctx := context.Background()
	factory, err := controller.NewContextFactory(ctx, controller.ContextOptions{Kubeconfig: os.Args[1]})
	check(err)
	shared, err := factory.Build()
	check(err)
	for _, construct := range controller.Known() {
		instance, err := construct(factory)
		check(err)
		go func() { check(instance.Run(1, ctx)) }()
	}
	shared.SharedInformerFactory.Start(ctx.Done())
	shared.KubeSharedInformerFactory.Start(ctx.Done())
	check(http.ListenAndServe(os.Args[2], http.NotFoundHandler()))
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
