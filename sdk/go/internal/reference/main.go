// Reference writes static HTML documentation, since pkgsite and godoc are servers.
//
// Usage: reference OUTPUT IMPORT_PATH=DIRECTORY...
package main

import (
	_ "embed"
	"go/ast"
	"go/doc"
	"go/doc/comment"
	"go/format"
	"go/parser"
	"go/printer"
	"go/token"
	"html/template"
	"log"
	"os"
	"path/filepath"
	"strings"
)

//go:embed page.html
var layout string

// page is the documentation of one package.
type page struct {
	*doc.Package
	All   []*page
	files *token.FileSet
}

func main() {
	var pages []*page
	for _, argument := range os.Args[2:] {
		importPath, directory, _ := strings.Cut(argument, "=")
		pages = append(pages, load(importPath, directory))
	}
	html := template.Must(template.New("page").Parse(layout))
	for _, p := range pages {
		p.All = pages
		var text strings.Builder
		check(html.Execute(&text, p))
		check(os.WriteFile(filepath.Join(os.Args[1], p.Name+".html"), []byte(text.String()), 0o644))
	}
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func load(importPath, directory string) *page {
	p := &page{files: token.NewFileSet()}
	entries, err := os.ReadDir(directory)
	check(err)
	var files []*ast.File
	for _, entry := range entries {
		if strings.HasSuffix(entry.Name(), ".go") {
			file, err := parser.ParseFile(p.files, filepath.Join(directory, entry.Name()), nil, parser.ParseComments)
			check(err)
			files = append(files, file)
		}
	}
	p.Package, err = doc.NewFromFiles(p.files, files, importPath)
	check(err)
	return p
}

// Comment renders a doc comment.
func (p *page) Comment(text string) template.HTML {
	renderer := p.Printer()
	renderer.DocLinkURL = func(link *comment.DocLink) string {
		for _, other := range p.All {
			if other.ImportPath == link.ImportPath {
				return other.Name + ".html" + (&comment.DocLink{Recv: link.Recv, Name: link.Name}).DefaultURL("")
			}
		}
		return link.DefaultURL("https://pkg.go.dev")
	}
	return template.HTML(renderer.HTML(p.Parser().Parse(text)))
}

// Code formats a declaration.
func (p *page) Code(node any) (string, error) {
	var text strings.Builder
	err := format.Node(&text, p.files, node)
	return text.String(), err
}

// Example formats the body of an example with its comments.
func (p *page) Example(example *doc.Example) (string, error) {
	text, err := p.Code(&printer.CommentedNode{Node: example.Code, Comments: example.Comments})
	return strings.Trim(strings.ReplaceAll(text, "\n\t", "\n"), "{}\n"), err
}

// Anchor returns the name under which doc links refer to a function or method.
func (p *page) Anchor(f *doc.Func) string {
	receiver, _, _ := strings.Cut(strings.TrimPrefix(f.Recv, "*"), "[")
	return strings.TrimPrefix(receiver+"."+f.Name, ".")
}

// Fields returns the anchors of a struct's fields.
func (p *page) Fields(t *doc.Type) (anchors []string) {
	if fields, ok := t.Decl.Specs[0].(*ast.TypeSpec).Type.(*ast.StructType); ok {
		for _, field := range fields.Fields.List {
			for _, name := range field.Names {
				anchors = append(anchors, t.Name+"."+name.Name)
			}
		}
	}
	return anchors
}

// With lets a nested template reach both the page and its own items.
func (p *page) With(items any) map[string]any { return map[string]any{"Page": p, "Items": items} }
