// Package topology starts production-like Redis deployments on 127.0.0.1, and needs only a server binary: a single
// server, a master with replicas, the same with sentinels, or a cluster with replicas. It can kill servers, restart
// them with or without their data, pause them, fail over, and migrate slots.
//
// Tests use Run and programs use Start. Failures are returned as errors.
//
//	top, err := topology.Start(ctx, topology.Cluster, topology.Options{})
//	defer top.Close()
//	proxies, err := top.Proxies()     // a fault proxy in front of every server
//	defer proxies.Close()
//	rdb := proxies.Endpoint().Client() // goes through them
//	owner, err := top.Owner(ctx, "name")
//	err = top.Failover(ctx, owner)
//
// Another process reaches the servers through an Endpoint, which is plain data.
//
// The servers don't announce the proxies. Instead, the client's dialer replaces a node's address with that of its
// proxy. Traffic between servers never goes through a proxy.
package topology
