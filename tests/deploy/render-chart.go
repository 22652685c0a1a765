// render-chart FOLDER < CONTEXT: renders a chart's templates with the libraries that Helm uses, for CI.
// CONTEXT is JSON: Helm's built-in objects, and in "Installed" what lookup finds, by "KIND/NAME".
// kubernetes.test.mjs checks that Helm renders the same.
package main

import (
	"encoding/json"
	"fmt"
	"log"
	"os"
	"path/filepath"
	"strings"
	"text/template"

	"github.com/Masterminds/sprig"
	"sigs.k8s.io/yaml"
)

type object = map[string]any

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}

func main() {
	var context object
	if err := json.NewDecoder(os.Stdin).Decode(&context); err != nil {
		log.Fatal(err)
	}
	chart := template.New("chart").Option("missingkey=zero")
	include := func(name string, data any) (string, error) {
		var text strings.Builder
		err := chart.ExecuteTemplate(&text, name, data)
		return text.String(), err
	}
	chart.Funcs(sprig.TxtFuncMap()).Funcs(template.FuncMap{
		"include": include,
		"toYaml": func(value any) string {
			return strings.TrimSuffix(string(must(yaml.Marshal(value))), "\n")
		},
		"lookup": func(_, kind, _, name string) object {
			found, _ := context["Installed"].(object)[kind+"/"+name].(object)
			return found
		},
	})
	must(chart.ParseGlob(filepath.Join(os.Args[1], "templates/*")))
	for _, file := range must(filepath.Glob(filepath.Join(os.Args[1], "templates/*.yaml"))) {
		fmt.Printf("---\n%s\n", must(include(filepath.Base(file), context)))
	}
}
