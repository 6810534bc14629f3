package lint

import (
	"go/ast"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// docLink matches a link of a Go comment that ends in an exported name: [Name], [Type.Name], [pkg.Name] or [path/pkg.Type.Name].
// Brackets that touch a word are an index, and those around capitals are a size or an optional part of some syntax.
var docLink = regexp.MustCompile(`(?:^|[\s(])\[\*?((?:[a-z][\w./-]*\.)?)([A-Z]\w*[a-z]\w*(?:\.\w+)?)\](?:$|[^\w\[(])`)

// declaredNames holds the names that each directory declares. A method or a field is listed as Type.Name.
type declaredNames map[string]map[string]bool

func namesDeclaredIn(all []source) declaredNames {
	d := declaredNames{}
	for _, s := range all {
		if d[s.dir] == nil {
			d[s.dir] = map[string]bool{}
		}
		for _, decl := range s.file.Decls {
			addDeclaredNames(d[s.dir], decl)
		}
	}
	return d
}

func addDeclaredNames(names map[string]bool, decl ast.Decl) {
	if f, ok := decl.(*ast.FuncDecl); ok {
		name := f.Name.Name
		if f.Recv != nil {
			name = firstIdentifier(f.Recv.List[0].Type) + "." + name
		}
		names[name] = true
		return
	}
	for _, spec := range decl.(*ast.GenDecl).Specs {
		switch spec := spec.(type) {
		case *ast.ValueSpec:
			for _, name := range spec.Names {
				names[name.Name] = true
			}
		case *ast.TypeSpec:
			names[spec.Name.Name] = true
			for n := range ast.Preorder(spec.Type) {
				if field, ok := n.(*ast.Field); ok {
					for _, name := range field.Names {
						names[spec.Name.Name+"."+name.Name] = true
					}
				}
			}
		}
	}
}

func firstIdentifier(e ast.Expr) string {
	for n := range ast.Preorder(e) {
		if name, ok := n.(*ast.Ident); ok {
			return name.Name
		}
	}
	return ""
}

// brokenLinks returns the links in a comment of s that name nothing. It does not check links to other modules.
func (d declaredNames) brokenLinks(s source, comment string) (broken []string) {
	for _, m := range docLink.FindAllStringSubmatch(strings.ReplaceAll(comment, " ", "  "), -1) { // neighbours must not share a space
		dirs := d.directoriesOf(s, strings.TrimSuffix(m[1], "."))
		if dirs != nil && !slices.ContainsFunc(dirs, func(dir string) bool { return d[dir][m[2]] }) {
			broken = append(broken, "["+m[1]+m[2]+"]")
		}
	}
	return broken
}

// directoriesOf returns the directories of this module that a link in s may mean by pkg.
func (d declaredNames) directoriesOf(s source, pkg string) (dirs []string) {
	if pkg == "" {
		return []string{s.dir}
	}
	if dir, ok := local(pkg); ok {
		return []string{dir}
	}
	if pkg == path.Base(module) {
		return []string{"."}
	}
	for _, imported := range s.imports {
		if _, ok := local(imported); !ok && path.Base(imported) == pkg {
			return nil
		}
	}
	for dir := range d {
		if path.Base(dir) == pkg {
			dirs = append(dirs, dir)
		}
	}
	return dirs
}

// A name in brackets must be declared, so that a renaming cannot leave a package's overview behind.
func TestLinksInCommentsResolve(t *testing.T) {
	fset, all := sources(t)
	declared := namesDeclaredIn(all)
	for _, s := range all {
		if generated(s.file) || s.name == "internal/dev/lint/doc_links_test.go" {
			continue
		}
		for _, group := range s.file.Comments {
			for _, link := range declared.brokenLinks(s, proseOfComment(group)) {
				t.Errorf("%s:%d: %s names nothing", s.name, fset.Position(group.Pos()).Line, link)
			}
		}
	}
}

// proseOfComment returns a comment without its indented blocks of code.
func proseOfComment(group *ast.CommentGroup) string {
	lines := slices.DeleteFunc(strings.Split(group.Text(), "\n"), func(line string) bool { return strings.HasPrefix(line, "\t") })
	return strings.Join(lines, " ")
}

func TestBrokenLinksAreFound(t *testing.T) {
	_, all := sources(t)
	declared := namesDeclaredIn(all)
	for comment, want := range map[string]int{
		"[Worker] [Worker.Run] [Config.Slots], [tidemill.Spec] and [context.Context]": 0,
		"[Labourer] [Worker.Walk], [tidemill.Speck] or [engine.Steper].":              4,
		"ids[Name], a [N] matrix, and [" + module + "/ps.Nothing]":                    1,
	} {
		if got := declared.brokenLinks(source{dir: "worker"}, comment); len(got) != want {
			t.Errorf("%s: found %v, want %d", comment, got, want)
		}
	}
}
