package attacklog

import "fmt"

// sshUsers generates four weeks of logins, with bursts of wrong passwords for one user, from one address or from many.
func sshUsers(g *generator) Log {
	g.length = 28 * day
	users := g.ordinaryLogins(150)
	for range 6 {
		g.bruteForce(g.attack("brute force"), g.attackTime(), users[g.IntN(len(users))], int(g.magnitude(20, 300)))
	}
	for range 6 {
		attack := g.attack("distributed brute force")
		user := users[g.IntN(len(users))]
		for _, t := range g.series(g.attackTime(), int(g.magnitude(20, 200)), g.magnitude(2, 15)) {
			g.add(t, attack, user, g.address(), "password", "failed")
		}
	}
	return sshLog("ssh-users", "user")
}

// sshAddresses generates four weeks of logins, with new addresses that try many users quickly, or one user for hours.
func sshAddresses(g *generator) Log {
	g.length = 28 * day
	users := g.ordinaryLogins(150)
	for range 6 {
		attack := g.attack("password spraying")
		address := g.address()
		order := g.Perm(len(users))
		for i, t := range g.series(g.attackTime(), int(g.magnitude(25, 150)), g.magnitude(1, 15)) {
			g.add(t, attack, users[order[i]], address, "password", "failed")
		}
	}
	for range 6 {
		attack := g.attack("slow guessing")
		address := g.address()
		user := users[g.IntN(len(users))]
		gap := g.between(3, 10) * minute
		for _, t := range g.series(g.attackTime(), int(g.between(3, 10)*hour/gap), gap) {
			g.add(t, attack, user, address, "password", "failed")
		}
	}
	return sshLog("ssh-addresses", "ip")
}

// sshShort generates about a thousand logins, with a brute force on the first day.
func sshShort(g *generator) Log {
	g.length = 2 * day
	users := g.ordinaryLogins(5)
	g.bruteForce(g.attack("early brute force"), g.between(10, 13)*hour, users[g.IntN(len(users))], 120)
	return sshLog("ssh-short", "ip")
}

// sshLog returns a log of logins, without rows.
func sshLog(name, by string) Log {
	keys := [][]string{{"user"}, {"ip"}, {"user", "result=failed"}, {"ip", "result=failed"}}
	return Log{Name: name, Columns: []string{"user", "ip", "method", "result"}, By: by, Keys: keys}
}

// bruteForce adds n wrong passwords for one user from a new address, seconds apart.
func (g *generator) bruteForce(attack Attack, from float64, user string, n int) {
	address := g.address()
	for _, t := range g.series(from, n, g.magnitude(1, 8)) {
		g.add(t, attack, user, address, "password", "failed")
	}
}

// ordinaryLogins adds the logins of n people, of a nightly backup and of a deployment tool. It returns the people's names.
func (g *generator) ordinaryLogins(n int) []string {
	office := g.address()
	users := make([]string, n)
	for i := range users {
		users[i] = fmt.Sprintf("u%d", i)
		g.personalLogins(users[i], office, 14/float64(i+2))
	}
	backup := g.address()
	for night := 2 * hour; night < g.length; night += day {
		for _, t := range g.series(night, 40+g.IntN(20), 4) {
			g.add(t, Attack{}, "backup", backup, "publickey", "accepted")
		}
	}
	deploy := g.address()
	for _, release := range g.arrivals(schedule{}, 0.3) {
		for _, t := range g.series(release, int(g.magnitude(5, 80)), 2) {
			g.add(t, Attack{}, "deploy", deploy, "publickey", "accepted")
		}
	}
	return users
}

// personalLogins adds one person's logins from the office, from home and from new addresses. People mistype passwords, sometimes
// several times in a row, and open several connections at once.
func (g *generator) personalLogins(user, office string, perHour float64) {
	home := g.address()
	inOffice := g.Float64()
	method := "publickey"
	typos := 0.0
	if g.chance(0.6) {
		method = "password"
		typos = g.magnitude(0.02, 0.2)
	}
	for _, t := range g.arrivals(g.schedule(), perHour) {
		if g.chance(0.01) {
			home = g.address()
		}
		address := home
		if g.chance(0.03) {
			address = g.address()
		} else if g.chance(inOffice) {
			address = office
		}
		for failed := g.chance(typos); failed; failed = g.chance(0.4) {
			g.add(t, Attack{}, user, address, method, "failed")
			t += g.between(3, 20)
		}
		for _, t := range g.series(t, 1+g.popular(5), 30) {
			g.add(t, Attack{}, user, address, method, "accepted")
		}
	}
}
