package main

import (
	"go/ast"
	"go/doc"
	"go/parser"
	"go/token"
	"go/types"
	"io/fs"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

const (
	root = "../.."
)

// fieldRow matches a row of the table of fields in a doc comment, and captures the field's name and type.
var fieldRow = regexp.MustCompile(`(?m)^\t([A-Z]\w*) +(\S+)  `)

// Documentation tools don't show the fields of an internal type, so the comment of its alias must.
func TestAliasOfInternalStructListsItsFields(t *testing.T) {
	t.Parallel()
	checked := 0
	for _, p := range publicPackages(t) {
		aliases := make(map[string]string) // "checkup.Name" -> "CheckName"
		for _, typ := range p.Types {
			if spec := specOf(typ); spec.Assign.IsValid() {
				aliases[types.ExprString(spec.Type)] = typ.Name
			}
		}
		for _, typ := range p.Types {
			target, ok := specOf(typ).Type.(*ast.SelectorExpr)
			if !ok || internalImport(p, target) == "" {
				continue
			}
			from := load(t, internalImport(p, target))
			i := slices.IndexFunc(from.Types, func(t *doc.Type) bool { return t.Name == target.Sel.Name })
			require.NotEqual(t, -1, i, "%s has no type %s", from.ImportPath, target.Sel.Name)
			declared, ok := specOf(from.Types[i]).Type.(*ast.StructType)
			if !ok {
				continue
			}
			var want, got []string
			for _, field := range declared.Fields.List { // go/doc has removed the unexported ones
				fieldType := types.ExprString(field.Type)
				if alias, ok := aliases[from.Name+"."+fieldType]; ok {
					fieldType = alias
				}
				if field.Names == nil {
					assert.Contains(t, typ.Doc, "["+fieldType+"]", "%s.%s must link to the type that it embeds", p.Name, typ.Name)
				}
				for _, name := range field.Names {
					want = append(want, name.Name+" "+fieldType)
				}
			}
			for _, row := range fieldRow.FindAllStringSubmatch(typ.Doc, -1) {
				got = append(got, row[1]+" "+row[2])
			}
			assert.ElementsMatch(t, want, got, "the fields of %s.%s (A) and those in its comment (B)", p.Name, typ.Name)
			checked++
		}
	}
	require.NotZero(t, checked)
}

// pkgsite folds deprecated functions away, and editors rank them last.
func TestFunctionWithInternalTypeIsDeprecated(t *testing.T) {
	t.Parallel()
	const forThisModule = "\n\nDeprecated: For this module only."
	checked := 0
	for _, p := range publicPackages(t) {
		funcs := slices.Clone(p.Funcs)
		for _, typ := range p.Types {
			if !strings.Contains(typ.Doc, forThisModule) {
				funcs = slices.Concat(funcs, typ.Funcs, typ.Methods)
			}
		}
		for _, f := range funcs {
			for node := range ast.Preorder(f.Decl.Type) {
				if name, ok := node.(*ast.SelectorExpr); ok && internalImport(p, name) != "" {
					assert.Contains(t, f.Doc, forThisModule, "%s.%s", p.Name, f.Name)
					checked++
					break
				}
			}
		}
	}
	require.NotZero(t, checked)
}

// publicPackages returns the packages that users can import, in all modules.
func publicPackages(t *testing.T) []*doc.Package {
	t.Helper()
	private := []string{"cmd", "examples", "integration", "internal", "test", "testdata"}
	var packages []*doc.Package
	require.NoError(t, filepath.WalkDir(root, func(dir string, entry fs.DirEntry, err error) error {
		if err != nil || !entry.IsDir() {
			return err
		}
		if dir != root && (slices.Contains(private, entry.Name()) || strings.HasPrefix(entry.Name(), ".")) {
			return fs.SkipDir
		}
		packages = append(packages, load(t, module+filepath.ToSlash(strings.TrimPrefix(dir, filepath.FromSlash(root)))))
		return nil
	}))
	return packages
}

// load returns the exported declarations of a package, without its tests.
func load(t *testing.T, importPath string) *doc.Package {
	t.Helper()
	names, err := filepath.Glob(filepath.Join(root, strings.TrimPrefix(importPath, module), "*.go"))
	require.NoError(t, err)
	fset := token.NewFileSet()
	var files []*ast.File
	for _, name := range names {
		if !strings.HasSuffix(name, "_test.go") {
			f, err := parser.ParseFile(fset, name, nil, parser.ParseComments)
			require.NoError(t, err)
			files = append(files, f)
		}
	}
	p, err := doc.NewFromFiles(fset, files, importPath)
	require.NoError(t, err)
	return p
}

// internalImport returns the import path of the package that qualifies name in p, or "" if it isn't internal.
func internalImport(p *doc.Package, name *ast.SelectorExpr) string {
	for _, importPath := range p.Imports {
		if strings.HasPrefix(importPath, module+"/internal/") && path.Base(importPath) == types.ExprString(name.X) {
			return importPath
		}
	}
	return ""
}

func specOf(typ *doc.Type) *ast.TypeSpec { return typ.Decl.Specs[0].(*ast.TypeSpec) }
