package planned

// Order is the former name of Shutdown.
//
// Deprecated: Use Shutdown.
type Order = Shutdown

// Away is the name under which Roll embeds its Evacuation. Use Evacuation everywhere else.
type Away = Evacuation
