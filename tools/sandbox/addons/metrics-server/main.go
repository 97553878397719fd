// metrics-server is the Kubernetes metrics server, which provides Pod CPU and memory usage to
// kubectl top and autoscalers.
package main

import (
	"os"

	"k8s.io/component-base/cli"
	"sigs.k8s.io/metrics-server/cmd/metrics-server/app"
)

func main() { os.Exit(cli.Run(app.NewMetricsServerCommand(make(chan struct{})))) }
