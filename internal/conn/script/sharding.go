package script

// Sharding selects how notifications are published and subscribed to on a cluster. holdfast.ShardedPubSub is an alias of
// it, so the name of this type and of its package are part of the API.
type Sharding int

const (
	// Auto is On if the cluster supports sharded pub/sub, as Redis 7 and Valkey do, and Off otherwise.
	Auto Sharding = iota
	// On uses SPUBLISH and SSUBSCRIBE. Messages stay within the shard.
	On
	// Off uses PUBLISH and SUBSCRIBE. Every node of a cluster gets every message.
	Off
)
