// A candidate that uses the type Mutex of etcd's Go client.
package main

import (
	"context"
	"time"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"

	"splitbrain/candidate"
)

func main() { candidate.Run(campaign) }

func campaign() error {
	// Without keepalives, a request to an unreachable server blocks forever. The values are the defaults of etcdctl.
	client, err := clientv3.New(clientv3.Config{
		Endpoints:            candidate.Servers(2379),
		DialKeepAliveTime:    2 * time.Second,
		DialKeepAliveTimeout: 6 * time.Second,
	})
	if err != nil {
		return err
	}
	defer client.Close()
	session, err := concurrency.NewSession(client, concurrency.WithTTL(int(candidate.Duration("TTL_MS").Seconds())))
	if err != nil {
		return err
	}
	defer session.Close() // Close revokes the lease, and etcd then deletes the key.

	mutex := concurrency.NewMutex(session, "splitbrain/mutex")
	if err := mutex.Lock(context.Background()); err != nil {
		return err
	}
	isOwner := etcdserverpb.Compare(mutex.IsOwner())
	select {
	case <-candidate.Lead(isOwner.GetCreateRevision()):
	case <-session.Done():
		candidate.StepDown("the session has ended")
	}
	return nil
}
