package main

import (
	"bytes"
	_ "embed"
	"fmt"
	"go/ast"
	"go/doc"
	"go/parser"
	"go/printer"
	"go/token"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"
)

//go:embed llms_top.md
var llmsTop string

const module = "github.com/holdfast-go/holdfast"

// packages lists the directories of the public packages.
var packages = []string{".", "rlock", "rrwlock", "relection", "rgroup", "rsemaphore", "rlatch", "rlimiter", "rquota", "holdfasthttp", "inspect", "holdfastui", "fence", "schedule", "holdfastotel", "holdfasttest"}

// llmsText returns llms.txt, a summary of this library for coding assistants. It has llms_top.md, and the signatures of
// the code under root.
func llmsText(root string) (string, error) {
	w := &llmsWriter{root: root, files: token.NewFileSet()}
	w.WriteString(llmsTop)
	for _, dir := range packages {
		p, err := w.load(dir)
		if err != nil {
			return "", err
		}
		fmt.Fprintf(w, "\n## %s\n\n%s\n\n```go\n", p.ImportPath, p.Synopsis(p.Doc))
		w.listed = make(map[string]bool)
		if err := w.list(p); err != nil {
			return "", err
		}
		w.WriteString("```\n")
	}
	return w.String(), nil
}

type llmsWriter struct {
	bytes.Buffer

	root   string
	files  *token.FileSet
	listed map[string]bool // methods already listed for an earlier type
}

// load reads the package in a folder, without its tests.
func (w *llmsWriter) load(dir string) (*doc.Package, error) {
	names, err := filepath.Glob(filepath.Join(w.root, dir, "*.go"))
	if err != nil {
		return nil, err
	}
	var files []*ast.File
	for _, name := range names {
		if strings.HasSuffix(name, "_test.go") {
			continue
		}
		f, err := parser.ParseFile(w.files, name, nil, parser.ParseComments)
		if err != nil {
			return nil, err
		}
		files = append(files, f)
	}
	return doc.NewFromFiles(w.files, files, filepath.ToSlash(filepath.Join(module, dir)))
}

// list writes what a package exports.
func (w *llmsWriter) list(p *doc.Package) error {
	for _, v := range append(p.Consts, p.Vars...) {
		w.values(p, v)
	}
	w.funcs(p, p.Funcs)
	for _, t := range p.Types {
		if isDeprecated(t.Doc) {
			continue
		}
		if err := w.typ(p, t); err != nil {
			return err
		}
	}
	return nil
}

func (w *llmsWriter) typ(p *doc.Package, t *doc.Type) error {
	spec, ok := t.Decl.Specs[0].(*ast.TypeSpec)
	if !ok {
		return fmt.Errorf("type %s.%s: unexpected declaration", p.Name, t.Name)
	}
	if _, ok := spec.Type.(*ast.StructType); ok {
		w.say(p, "type "+t.Name+" struct", t.Doc)
		w.fields(p, spec.Type.(*ast.StructType))
	} else {
		w.line(p, t.Decl, t.Doc)
	}
	for _, v := range append(t.Consts, t.Vars...) {
		w.values(p, v)
	}
	w.funcs(p, t.Funcs)
	w.funcs(p, t.Methods)
	return w.aliased(spec)
}

// funcs writes functions or methods. It only names those already listed for another type, and omits deprecated
// ones, which include those meant for other packages of this module.
func (w *llmsWriter) funcs(p *doc.Package, funcs []*doc.Func) {
	var again []string
	for _, f := range funcs {
		signature := f.Name + w.print(f.Decl.Type)
		switch {
		case isDeprecated(f.Doc):
		case f.Recv != "" && w.listed[signature]:
			again = append(again, f.Name)
		default:
			w.listed[signature] = f.Recv != ""
			w.line(p, f.Decl, f.Doc)
		}
	}
	if again != nil {
		fmt.Fprintf(w, "// as above: %s\n", strings.Join(again, ", "))
	}
}

// aliased writes the fields and methods of a type declared in an internal package.
func (w *llmsWriter) aliased(spec *ast.TypeSpec) error {
	name, ok := spec.Type.(*ast.SelectorExpr)
	if !ok || !spec.Assign.IsValid() {
		return nil
	}
	dirs, err := fs.Glob(os.DirFS(w.root), "internal/*/"+name.X.(*ast.Ident).Name)
	if len(dirs) == 0 {
		return err // nil for a type that is listed with its own public package
	}
	p, err := w.load(dirs[0])
	if err != nil {
		return err
	}
	for _, t := range p.Types {
		if t.Name != name.Sel.Name {
			continue
		}
		if s, ok := t.Decl.Specs[0].(*ast.TypeSpec).Type.(*ast.StructType); ok {
			w.fields(p, s)
		}
		w.funcs(p, t.Methods)
	}
	return nil
}

func (w *llmsWriter) fields(p *doc.Package, s *ast.StructType) {
	for _, f := range s.Fields.List {
		for _, name := range f.Names {
			if name.IsExported() {
				w.say(p, "\t"+name.Name+" "+w.print(f.Type), f.Doc.Text())
			}
		}
	}
}

// values writes constants and variables, a line each.
func (w *llmsWriter) values(p *doc.Package, v *doc.Value) {
	for _, s := range v.Decl.Specs {
		spec := s.(*ast.ValueSpec)
		text := spec.Doc.Text()
		if text == "" {
			text = v.Doc
		}
		for _, name := range spec.Names {
			if name.IsExported() {
				w.say(p, v.Decl.Tok.String()+" "+name.Name, text)
			}
		}
	}
}

// line writes a declaration without its body.
func (w *llmsWriter) line(p *doc.Package, decl ast.Node, text string) {
	switch d := decl.(type) {
	case *ast.FuncDecl:
		d.Doc, d.Body = nil, nil
	case *ast.GenDecl:
		d.Doc = nil
	}
	w.say(p, w.print(decl), text)
}

func (w *llmsWriter) say(p *doc.Package, code, text string) {
	w.WriteString(code)
	if text = p.Synopsis(text); text != "" {
		w.WriteString(" // " + text)
	}
	w.WriteString("\n")
}

var (
	comments = regexp.MustCompile(`\s*//[^\n]*`)
	spaces   = regexp.MustCompile(`\n\s*`)
	// joints mends the line breaks that stood for no semicolon.
	joints = strings.NewReplacer("{; ", "{ ", "(; ", "(", ",; )", ")", ",; ", ", ")
)

func (w *llmsWriter) print(n ast.Node) string {
	var b bytes.Buffer
	if err := printer.Fprint(&b, w.files, n); err != nil { // fails only for invalid Go
		panic(err)
	}
	return joints.Replace(spaces.ReplaceAllString(comments.ReplaceAllString(b.String(), ""), "; "))
}

func isDeprecated(comment string) bool { return strings.Contains(comment, "\n\nDeprecated: ") }
