package fence

import (
	"cmp"
	"context"
)

// tableKind tells how far a table's count of changed rows can be trusted.
// The query in Table.kind returns these numbers.
type tableKind int

const (
	// plain is a table without triggers or rules: a write that changed no row had no effect.
	plain tableKind = 0
	// triggered is anything else: a write that changed no row may have had an effect.
	triggered tableKind = 1
	// sqliteView never reports changed rows.
	sqliteView tableKind = 2
)

// kind looks the table up in the database's catalog. It runs only after a write that changed
// no row although the token was not stale. On MySQL, it opens the snapshot, so a transaction uses a savepoint if it can; see mysql.go.
func (t *Table) kind(ctx context.Context, db DB) (tableKind, error) {
	s := &statement{dialect: t.dialect}
	switch t.dialect {
	case SQLite:
		s.text("SELECT CASE WHEN ").inSQLiteSchema(t.schema, "view", t.name)
		s.text(" THEN 2 WHEN ").inSQLiteSchema(t.schema, "table", t.name)
		s.text(" AND NOT ").inSQLiteSchema(t.schema, "trigger", t.name)
		s.text(" AND NOT ").inSQLiteSchema("temp", "trigger", t.name).text(" THEN 0 ELSE 1 END")
	case Postgres: // partitions and child tables can have triggers of their own
		mayRead, err := t.mayReadCatalog(ctx, db, []string{"pg_class", "pg_trigger"}, nil)
		if err != nil {
			return triggered, t.wrapError(ctx, "look up the triggers of", err)
		}
		if !mayRead {
			return triggered, nil
		}
		s.text("SELECT CASE WHEN relkind = 'r' AND NOT relhasrules AND NOT relhassubclass AND NOT EXISTS")
		s.text(" (SELECT 1 FROM pg_catalog.pg_trigger WHERE tgrelid = c.oid AND NOT tgisinternal) THEN 0 ELSE 1 END")
		s.text(" FROM pg_catalog.pg_class c WHERE c.oid = ").param(t.table).text("::text::regclass")
	case MySQL:
		s.text("SELECT EXISTS (SELECT 1 FROM information_schema.triggers WHERE event_manipulation = 'UPDATE'")
		s.text(" AND event_object_table = ").param(t.name).text(" AND event_object_schema = ").mySQLSchema(t.schema).text(")")
	}
	var kind tableKind
	if err := s.scan(ctx, db, &kind); err != nil {
		return triggered, t.wrapError(ctx, "look up the triggers of", err)
	}
	return kind, nil
}

// mayReadCatalog reports whether the user of Postgres may look the table up with these tables and functions of the catalog.
// It asks first, because a query that is denied aborts the caller's transaction.
func (t *Table) mayReadCatalog(ctx context.Context, db DB, tables, functions []string) (mayRead bool, err error) {
	s := &statement{dialect: t.dialect}
	// Even a name that starts with pg_catalog needs the first privilege, and only CASE has an order of evaluation.
	s.text("SELECT CASE WHEN NOT has_schema_privilege('pg_catalog', 'USAGE') THEN false ELSE true")
	for _, table := range tables {
		s.text(" AND has_table_privilege('pg_catalog." + table + "', 'SELECT')")
	}
	for _, function := range functions {
		s.text(" AND has_function_privilege('pg_catalog." + function + "', 'EXECUTE')")
	}
	if t.schema != "" { // NULL if the schema is missing
		s.text(" AND has_schema_privilege(to_regnamespace(quote_ident(").param(t.schema).text("::text))::oid, 'USAGE') IS TRUE")
	}
	s.text(" END")
	err = s.scan(ctx, db, &mayRead)
	return mayRead, err
}

// inSQLiteSchema writes the condition that a schema has an object of this type for the table.
func (s *statement) inSQLiteSchema(schema, objectType, table string) *statement {
	s.text("EXISTS (SELECT 1 FROM `" + cmp.Or(schema, "main") + "`.sqlite_master WHERE type = '" + objectType + "'")
	return s.text(" AND tbl_name = ").param(table).text(" COLLATE NOCASE)")
}

// mySQLSchema writes the name of a schema, or of the current one if that is empty.
func (s *statement) mySQLSchema(schema string) *statement {
	if schema == "" {
		return s.text("database()")
	}
	return s.param(schema)
}
