package rlock

import "github.com/holdfast-go/holdfast/internal/engine/core"

// Factory creates and resumes the locks of one client.
//
// Deprecated: For this module only. Use the methods of holdfast.Client.
type Factory struct{ Services *core.Services }
