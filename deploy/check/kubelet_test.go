package check

import (
	"encoding/json"
	"fmt"
	"maps"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
)

// kubelet runs the pods of a namespace's StatefulSets, as the API server stores them. It stands in for the StatefulSet controller,
// the kubelet and the cluster's DNS. It enforces neither network policies nor resource limits.
type kubelet struct {
	network   *network
	namespace string
	dir       string // directory with the pods' volumes and their shared /etc
	hosts     string // additional lines for /etc/hosts
	pods      map[string]*pod
}

type pod struct {
	*container
	template corev1.PodTemplateSpec
	service  string
}

func newKubelet(t *testing.T, n *network, namespace string) *kubelet {
	t.Helper()
	k := &kubelet{network: n, namespace: namespace, dir: t.TempDir(), pods: map[string]*pod{}}
	write(t, k.dir+"/etc/nsswitch.conf", "hosts: files\n")
	write(t, k.dir+"/etc/host.conf", "multi on\n")
	return k
}

// list returns the objects of a kind in a namespace.
func list[T any](t *testing.T, namespace, kind string) []T {
	t.Helper()
	var all struct{ Items []T }
	if err := json.Unmarshal([]byte(mustRun(t, "kubectl", "get", kind, "-n", namespace, "-o", "json")), &all); err != nil {
		t.Fatal(err)
	}
	return all.Items
}

// sync starts the missing pods, replaces the outdated ones, and waits until all are ready. As in a rolling update, each
// StatefulSet replaces one pod at a time, and a new pod has a new address. It returns the names of the replaced pods.
func (k *kubelet) sync(t *testing.T) (replaced []string) {
	t.Helper()
	sets, services := list[appsv1.StatefulSet](t, k.namespace, "statefulsets"), list[corev1.Service](t, k.namespace, "services")
	files := map[string]map[string]string{}
	for _, s := range list[corev1.Secret](t, k.namespace, "secrets") {
		files["secret/"+s.Name] = map[string]string{}
		for key, value := range s.Data {
			files["secret/"+s.Name][key] = string(value)
		}
	}
	for _, c := range list[corev1.ConfigMap](t, k.namespace, "configmaps") {
		files["configmap/"+c.Name] = c.Data
	}
	for {
		var started []*pod
		for _, s := range sets {
			for i := *s.Spec.Replicas - 1; i >= 0; i-- {
				name := fmt.Sprintf("%s-%d", s.Name, i)
				old := k.pods[name]
				if old != nil && reflect.DeepEqual(old.template, s.Spec.Template) {
					continue
				}
				if old != nil && !old.stop(syscall.SIGTERM) {
					t.Errorf("%s did not stop within its grace period", name)
				}
				k.pods[name] = k.create(t, name, &s, files)
				started = append(started, k.pods[name])
				if old != nil {
					replaced = append(replaced, name)
					k.publish(t, services)
					k.pods[name].start(t)
					break
				}
			}
		}
		if len(started) == 0 {
			return replaced
		}
		k.publish(t, services)
		for _, p := range started {
			if p.done == nil {
				p.start(t)
			}
		}
		for _, p := range started {
			c := p.template.Spec.Containers[0]
			for _, probe := range []*corev1.Probe{c.StartupProbe, c.LivenessProbe, c.ReadinessProbe} {
				eventually(t, func() error { return get(p.url(probe)+probe.HTTPGet.Path, http.StatusOK) })
			}
		}
	}
}

// url returns the scheme, address and port that a probe names.
func (p *pod) url(probe *corev1.Probe) string {
	ports := p.template.Spec.Containers[0].Ports
	i := slices.IndexFunc(ports, func(port corev1.ContainerPort) bool { return port.Name == probe.HTTPGet.Port.String() })
	return strings.ToLower(string(probe.HTTPGet.Scheme)) + "://" + net.JoinHostPort(p.ip, strconv.Itoa(int(ports[i].ContainerPort)))
}

// withRole returns the pods that have a role, sorted by name.
func (k *kubelet) withRole(role string) (pods []*pod) {
	for _, name := range slices.Sorted(maps.Keys(k.pods)) {
		if k.pods[name].template.Labels["tidemill/"+role] != "" {
			pods = append(pods, k.pods[name])
		}
	}
	return pods
}

// publish writes the names of services and pods to /etc/hosts. A service's name resolves to the addresses of its pods.
func (k *kubelet) publish(t *testing.T, services []corev1.Service) {
	t.Helper()
	hosts := "127.0.0.1 localhost\n" + k.hosts
	for _, s := range services {
		for name, p := range k.pods {
			if selects(s.Spec.Selector, p.template.Labels) {
				hosts += fmt.Sprintf("%s %s.%s.svc\n", p.ip, s.Name, k.namespace)
				if p.service == s.Name {
					hosts += fmt.Sprintf("%s %s.%s.%s.svc\n", p.ip, name, s.Name, k.namespace)
				}
			}
		}
	}
	write(t, k.dir+"/etc/new", hosts)
	if err := os.Rename(k.dir+"/etc/new", k.dir+"/etc/hosts"); err != nil {
		t.Fatal(err)
	}
}

// create resolves a pod's image, environment, arguments and volumes. files has the contents of secrets and config maps.
func (k *kubelet) create(t *testing.T, name string, s *appsv1.StatefulSet, files map[string]map[string]string) *pod {
	t.Helper()
	spec := s.Spec.Template.Spec.Containers[0]
	c := &container{name: name, ip: k.network.address(t), mounts: []mount{{k.dir + "/etc", "/etc/.pod", true}}}
	for _, file := range []string{"hosts", "host.conf", "nsswitch.conf"} {
		c.links = append(c.links, [2]string{".pod/" + file, "/etc/" + file})
	}
	repository := strings.FieldsFunc(spec.Image, func(r rune) bool { return r == ':' || r == '@' })[0]
	program := map[string]string{"tidemill": "tidemill", "nats": "nats-server", "chrislusf/seaweedfs": "weed", "minio/minio": "minio"}[repository]
	if program == "" {
		t.Fatalf("%s: no local program stands in for the image %s", name, spec.Image)
	}
	c.programs = []string{program}

	object := func(name string) map[string]string {
		if files[name] == nil {
			t.Fatalf("%s needs %s, which does not exist", c.name, name)
		}
		return files[name]
	}
	value := func(name, key string) string {
		if _, ok := object(name)[key]; !ok {
			t.Fatalf("%s needs the key %s of %s", c.name, key, name)
		}
		return files[name][key]
	}
	var variables []string // alternating "$(NAME)" references and their values
	set := func(name, value string) {
		c.env, variables = append(c.env, name+"="+value), append(variables, "$("+name+")", value)
	}
	for _, from := range spec.EnvFrom {
		for name, value := range object("secret/" + from.SecretRef.Name) {
			set(name, value)
		}
	}
	for _, e := range spec.Env {
		switch from := e.ValueFrom; {
		case from == nil:
			set(e.Name, strings.NewReplacer(variables...).Replace(e.Value))
		case from.FieldRef != nil:
			set(e.Name, map[string]string{"metadata.name": name, "status.podIP": c.ip}[from.FieldRef.FieldPath])
		default:
			set(e.Name, value("secret/"+from.SecretKeyRef.Name, from.SecretKeyRef.Key))
		}
	}
	command := spec.Command
	if command == nil {
		command = c.programs // default to the image's entry point
	}
	for _, arg := range slices.Concat(command, spec.Args) {
		c.args = append(c.args, strings.NewReplacer(variables...).Replace(arg))
	}

	dirs := map[string]string{}
	for _, claim := range s.Spec.VolumeClaimTemplates {
		dirs[claim.Name] = filepath.Join(k.dir, claim.Name+"-"+name)
		if err := os.MkdirAll(dirs[claim.Name], 0o700); err != nil {
			t.Fatal(err)
		}
	}
	for _, v := range s.Spec.Template.Spec.Volumes {
		dirs[v.Name] = t.TempDir()
		var contents map[string]string
		switch {
		case v.ConfigMap != nil:
			contents = object("configmap/" + v.ConfigMap.Name)
		case v.Secret != nil && v.Secret.Items == nil:
			contents = object("secret/" + v.Secret.SecretName)
		case v.Secret != nil:
			contents = map[string]string{}
			for _, item := range v.Secret.Items {
				contents[item.Path] = value("secret/"+v.Secret.SecretName, item.Key)
			}
		}
		for file, text := range contents {
			write(t, filepath.Join(dirs[v.Name], file), text)
			if err := os.Chmod(filepath.Join(dirs[v.Name], file), 0o440); err != nil { // 0o440 is the chart's defaultMode
				t.Fatal(err)
			}
		}
	}
	for _, m := range spec.VolumeMounts {
		c.mounts = append(c.mounts, mount{dirs[m.Name], m.MountPath, m.ReadOnly})
	}
	return &pod{container: c, template: s.Spec.Template, service: s.Spec.ServiceName}
}
