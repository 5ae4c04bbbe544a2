package fence

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestLargestTokenOfAType(t *testing.T) {
	for columnType, want := range map[string]int64{
		"int": 1<<31 - 1, "int(11)": 1<<31 - 1, "integer": 1<<31 - 1, "int(10) unsigned": 1<<32 - 1, "tinyint(1)": 127, "bit(8)": 255,
		"float": 1 << 24, "real": 1 << 24, "double(10,2)": 99_999_999, "decimal(10,0)": 9_999_999_999, "numeric(20,-1)": 1,
		"varchar(10)": 9_999_999_999, "character varying(15)": 999_999_999_999_999, "char(3)": 999,
		"bigint": maxToken, "bigint(20) unsigned": maxToken, "double": maxToken, "double precision": maxToken, "numeric": maxToken,
		"decimal(16,0)": maxToken, "varchar(4000)": maxToken, "text": maxToken, "interval": maxToken, `"Odd"`: maxToken,
	} {
		require.Equal(t, want, largestToken(columnType), columnType)
	}
}
