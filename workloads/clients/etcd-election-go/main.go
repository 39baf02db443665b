// A candidate that uses the type Election of etcd's Go client.
package main

import (
	"context"
	"time"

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

	election := concurrency.NewElection(session, "splitbrain/election")
	if err := election.Campaign(context.Background(), candidate.Host); err != nil {
		return err
	}
	select {
	case <-candidate.Lead(election.Rev()):
	case <-session.Done():
		candidate.StepDown("the session has ended")
	}
	return nil
}
