// A candidate that uses the type Lock of Consul's Go client. Each candidate uses one server as its agent.
package main

import (
	"crypto/rand"
	"errors"

	"github.com/hashicorp/consul/api"

	"splitbrain/candidate"
)

const key = "splitbrain/leader"

func main() { candidate.Run(campaign) }

func campaign() error {
	config := api.DefaultConfig()
	config.Address = candidate.Servers(8500)[0]
	client, err := api.NewClient(config)
	if err != nil {
		return err
	}
	defer config.Transport.CloseIdleConnections()
	attempt := candidate.Host + "_" + rand.Text()
	lock, err := client.LockOpts(&api.LockOptions{
		Key:        key,
		Value:      []byte(attempt),
		SessionTTL: candidate.Duration("TTL_MS").String(),
		LockDelay:  candidate.Duration("LOCK_DELAY_MS"),
	})
	if err != nil {
		return err
	}
	lost, err := lock.Lock(nil)
	if err != nil {
		return err
	}
	defer lock.Unlock()

	// Lock does not return the LockIndex. The value proves that the LockIndex belongs to this attempt.
	pair, _, err := client.KV().Get(key, &api.QueryOptions{RequireConsistent: true})
	if err != nil || pair == nil || string(pair.Value) != attempt {
		return errors.Join(errors.New("failed to read the LockIndex"), err)
	}
	select {
	case <-candidate.Lead(int64(pair.LockIndex)):
	case <-lost:
		candidate.StepDown("the lock was lost")
	}
	return nil
}
