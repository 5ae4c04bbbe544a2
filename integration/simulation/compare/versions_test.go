package compare

// scripts/compare.sh replaces these two imports with the copies of the driver in the commits that it compares.
import (
	after "github.com/holdfast-go/holdfast/integration/simulation/compare/driver"  //nolint:staticcheck // see above
	before "github.com/holdfast-go/holdfast/integration/simulation/compare/driver" //nolint:staticcheck // see above
)

var (
	versionBefore version = before.New
	versionAfter  version = after.New
)
