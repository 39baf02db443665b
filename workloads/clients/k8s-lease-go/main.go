// A candidate that uses the package leaderelection of client-go. Like a controller on a control plane node, each
// candidate uses only one API server.
package main

import (
	"context"
	"crypto/rand"
	"os"
	"sync/atomic"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	coordination "k8s.io/client-go/kubernetes/typed/coordination/v1"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/leaderelection"
	"k8s.io/client-go/tools/leaderelection/resourcelock"

	"splitbrain/candidate"
)

// Each process needs its own identity. Otherwise a restarted process would continue the lease of the killed process.
var identity = candidate.Host + "_" + rand.Text()

// observedLock records leaseTransitions of the last successful update, because the callbacks do not receive the Lease.
type observedLock struct {
	resourcelock.Interface
	transitions atomic.Int64
}

func (lock *observedLock) Update(ctx context.Context, record resourcelock.LeaderElectionRecord) error {
	err := lock.Interface.Update(ctx, record)
	// A paused leader can acquire a released Lease again, without a callback. Its old token is then outdated.
	if n := int64(record.LeaderTransitions); err == nil && lock.transitions.Swap(n) != n {
		candidate.StepDown("the Lease has had another holder")
	}
	return err
}

func main() { candidate.Run(campaign) }

func campaign() error {
	renewDeadline := candidate.Duration("RENEW_DEADLINE_MS")
	client, err := coordination.NewForConfig(&rest.Config{
		Host:            "https://" + candidate.Servers(6443)[0],
		BearerToken:     "splitbrain",
		TLSClientConfig: rest.TLSClientConfig{Insecure: true},
		Timeout:         renewDeadline / 2, // as in resourcelock.NewFromKubeconfig
	})
	if err != nil {
		return err
	}
	lock := &observedLock{Interface: &resourcelock.LeaseLock{
		LeaseMeta:  metav1.ObjectMeta{Namespace: "default", Name: "splitbrain"},
		Client:     client,
		LockConfig: resourcelock.ResourceLockConfig{Identity: identity},
	}}
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	leaderelection.RunOrDie(ctx, leaderelection.LeaderElectionConfig{
		Lock:            lock,
		LeaseDuration:   candidate.Duration("LEASE_DURATION_MS"),
		RenewDeadline:   renewDeadline,
		RetryPeriod:     candidate.Duration("RETRY_PERIOD_MS"),
		ReleaseOnCancel: os.Getenv("RELEASE_ON_CANCEL") == "true",
		Callbacks: leaderelection.LeaderCallbacks{
			OnStartedLeading: func(leading context.Context) {
				select {
				case <-candidate.Lead(lock.transitions.Load() + 1):
					cancel()
				case <-leading.Done():
					candidate.StepDown("the lease was not renewed")
				}
			},
			OnStoppedLeading: func() { candidate.StepDown("the lease was not renewed") },
		},
	})
	return nil
}
