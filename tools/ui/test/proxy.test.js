// The UI behind nginx, which terminates TLS and serves the member under a path prefix.

import assert from "node:assert/strict"
import { execFile, spawn } from "node:child_process"
import { once } from "node:events"
import { mkdtemp, rm, writeFile } from "node:fs/promises"
import { connect, createServer } from "node:net"
import { tmpdir } from "node:os"
import { join } from "node:path"
import { pipeline } from "node:stream"
import { test } from "node:test"
import { promisify } from "node:util"
import { launch, Ui } from "./browser.js"
import { Cluster, eventually, kill } from "./cluster.js"

/**
 * Starts nginx with its default proxy settings, and returns the member's URL behind it.
 * @param {import("node:test").TestContext} t
 * @param {Cluster} cluster
 */
async function startProxy(t, cluster) {
    const directory = await mkdtemp(join(tmpdir(), "baton-ui-"))
    const socket = join(directory, "nginx.sock")
    const request = "req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -noenc -subj /CN=proxy -keyout key.pem -out cert.pem"
    await promisify(execFile)("openssl", request.split(" "), { cwd: directory })
    const temporary = ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"].map(kind => `${kind}_temp_path ${kind};`)
    await writeFile(
        join(directory, "nginx.conf"),
        `daemon off; master_process off; pid nginx.pid; events {}
        http {
            access_log off; ${temporary.join(" ")}
            server {
                listen unix:${socket} ssl; ssl_certificate cert.pem; ssl_certificate_key key.pem;
                location /baton/ { proxy_pass ${cluster.url}/; }
            }
        }`,
    )
    const env = { PATH: `${process.env.PATH}:/usr/sbin` }
    const nginx = spawn("nginx", ["-e", "stderr", "-p", directory, "-c", "nginx.conf"], { env, stdio: "inherit" })
    // nginx cannot report a port that the kernel has chosen, so this server owns the port.
    const front = createServer(client => pipeline(client, connect(socket), client, () => {})).listen(0, "127.0.0.1")
    t.after(async () => {
        front.close()
        await kill(nginx)
        await rm(directory, { recursive: true })
    })
    await Promise.all([once(nginx, "spawn"), once(front, "listening")])
    await eventually(() => once(connect(socket).end(), "connect"))
    return `https://127.0.0.1:${/** @type {import("node:net").AddressInfo} */ (front.address()).port}/baton`
}

test("behind TLS and a path prefix, a user signs in, acts, reads a stream and signs out", async t => {
    const [browser, cluster] = await Promise.all([launch(), Cluster.start(t, { auth: true })])
    const url = await startProxy(t, cluster)
    const ui = await Ui.open(t, browser, { url })
    t.after(() => browser.close())
    await cluster.put("colour", "red")

    await ui.page.goto(`${url}/ui#/keys/colour`)
    await ui.signIn("root")
    await ui.confirm("Delete")
    // Only a watch reports deletions.
    await ui.click("Show history")
    await ui.shows(/Deleted at revision \d+ Revision \d+, 3 B red/)

    const token = await ui.token()
    await ui.signOut()
    assert.equal(ui.page.url(), `${url}/ui/`)
    assert.ok(!(await cluster.accepts(token)))
})
