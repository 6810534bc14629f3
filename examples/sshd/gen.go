//go:build ignore

// Gen writes two weeks of a server's auth.log. A dozen users log in from their usual addresses and sometimes mistype a
// password, cron runs every hour, and hosts on the internet try single passwords. On the tenth day, 203.0.113.50 tries
// 150 passwords in seven minutes.
package main

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"time"
)

const (
	days     = 14
	attacker = "203.0.113.50"
)

var (
	start    = time.Date(2026, 3, 2, 0, 0, 0, 0, time.UTC) // a Monday
	users    = []string{"alice", "bob", "carol", "dave", "erin", "frank", "grace", "heidi", "ivan", "judy", "ken", "lena"}
	guesses  = []string{"root", "root", "root", "admin", "test", "oracle", "ubuntu", "postgres", "guest", "pi"}
	commands = []string{"/usr/bin/apt update", "/usr/bin/systemctl restart nginx", "/usr/bin/journalctl -u nginx"}
)

type line struct {
	at   time.Time
	text string
}

// authLog collects lines in any order.
type authLog struct {
	*rand.Rand
	lines []line
}

func main() {
	l := &authLog{Rand: rand.New(rand.NewPCG(1, 2))}
	for day := range days {
		midnight := start.AddDate(0, 0, day)
		for hour := range 24 {
			l.cron(midnight.Add(time.Duration(hour)*time.Hour + 17*time.Minute + time.Second))
		}
		for user := range users {
			logins := 7 + l.IntN(7)
			if day%7 >= 5 {
				logins = l.IntN(4)
			}
			for range logins {
				hour := min(max(12+float64(user%3)+3*l.NormFloat64(), 0), 23)
				l.login(midnight.Add(time.Duration(hour*float64(time.Hour))), user)
			}
		}
		for range 15 + l.IntN(15) {
			l.guess(midnight.Add(l.seconds(24*3600)), fmt.Sprintf("198.51.100.%d", 1+l.IntN(254)))
		}
	}
	attack := start.AddDate(0, 0, 9).Add(14*time.Hour + 5*time.Minute)
	for range 150 {
		l.guess(attack.Add(l.seconds(7*60)), attacker)
	}

	slices.SortStableFunc(l.lines, func(a, b line) int { return a.at.Compare(b.at) })
	for _, line := range l.lines {
		fmt.Println(line.at.Format(time.Stamp), "web1", line.text)
	}
}

// seconds returns a random duration below n seconds.
func (l *authLog) seconds(n int) time.Duration { return time.Duration(l.IntN(n)) * time.Second }

func (l *authLog) port() int { return 32768 + l.IntN(28000) }

// process returns the tag of a process that starts at the given time. Process ids rise with time, and wrap around.
func process(program string, at time.Time) string {
	return fmt.Sprintf("%s[%d]", program, 1000+int(at.Sub(start).Seconds())%31000)
}

func (l *authLog) add(at time.Time, tag, format string, args ...any) {
	l.lines = append(l.lines, line{at, tag + ": " + fmt.Sprintf(format, args...)})
}

func (l *authLog) cron(at time.Time) {
	tag := process("CRON", at)
	l.add(at, tag, "pam_unix(cron:session): session opened for user root(uid=0) by (uid=0)")
	l.add(at, tag, "pam_unix(cron:session): session closed for user root")
}

// login adds a session of a user, from the office or from home. Users with an even number have a key.
func (l *authLog) login(at time.Time, user int) {
	name, uid := users[user], 1001+user
	tag, port := process("sshd", at), l.port()
	address := fmt.Sprintf("10.0.4.%d", 20+user)
	if l.Float64() < 0.25 {
		address = fmt.Sprintf("192.0.2.%d", 10+7*user)
	}
	method := []string{"publickey", "password"}[user%2]
	for method == "password" && l.Float64() < 0.06 {
		l.add(at, tag, "Failed password for %s from %s port %d ssh2", name, address, port)
		at = at.Add(3*time.Second + l.seconds(6))
	}
	l.add(at, tag, "Accepted %s for %s from %s port %d ssh2", method, name, address, port)
	l.add(at, tag, "pam_unix(sshd:session): session opened for user %s(uid=%d) by (uid=0)", name, uid)
	length := 20 + l.IntN(2400)
	if user < 3 && l.Float64() < 0.2 {
		command := commands[l.IntN(len(commands))]
		l.add(at.Add(l.seconds(length)), "sudo", "%8s : TTY=pts/%d ; PWD=/home/%s ; USER=root ; COMMAND=%s", name, l.IntN(3), name, command)
	}
	end := at.Add(time.Duration(length) * time.Second)
	l.add(end, tag, "Disconnected from user %s %s port %d", name, address, port)
	l.add(end, tag, "pam_unix(sshd:session): session closed for user %s", name)
}

// guess adds one failed password for a common account name.
func (l *authLog) guess(at time.Time, address string) {
	name := guesses[l.IntN(len(guesses))]
	if name != "root" {
		name = "invalid user " + name
	}
	l.add(at, process("sshd", at), "Failed password for %s from %s port %d ssh2", name, address, l.port())
}
