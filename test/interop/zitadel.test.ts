/**
 * Sign-in against Zitadel's OpenID Connect server library, using the storage and login pages of its example server.
 */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { expect, onTestFinished, test } from 'vitest';
import { allocatePort } from '../../src/cli/dev/local-ports.ts';
import { TestNode } from '../api/test-node.ts';
import { createCleanEnvironment, quorateExecutable, runCli } from '../cli/run-quorate.ts';
import { createTestDirectory } from '../support/fixtures.ts';
import { UserAgent } from '../support/identity-provider.ts';
import { eventually } from '../support/quorate-client.ts';
import { writeAuthFile } from '../support/secrets.ts';
import { writeOidcFiles } from '../support/oidc-files.ts';
import { install, type Skip } from './install.ts';

const version = 'v3.57.1';
/** Replaces the example's program, which listens on all interfaces and has no client for the device flow. */
const program = `package main

import (
	"log"
	"log/slog"
	"net/http"
	"os"

	"github.com/zitadel/oidc/v3/example/server/exampleop"
	"github.com/zitadel/oidc/v3/example/server/storage"
)

// The example's device page passes the user name where its storage expects the ID.
type users struct{ storage.UserStore }

func (u users) GetUserByID(string) *storage.User { return u.UserStore.GetUserByID("id1") }

func main() {
	address, callback := os.Args[1], os.Args[2]
	issuer := "http://" + address + "/"
	storage.RegisterClients(storage.WebClient("web", "secret", callback), storage.DeviceClient("device", "secret"))
	router := exampleop.SetupServer(issuer, storage.NewStorage(users{storage.NewUserStore(issuer)}), slog.Default(), false)
	log.Fatal(http.ListenAndServe(address, router))
}
`;
const account = { username: 'test-user@127.0.0.1', password: 'verysecure' };
const email = 'test-user@zitadel.ch';

/** Starts the provider and a node that is its client, and returns their URLs. */
async function start(clientId: string, skip: Skip): Promise<{ readonly url: string; readonly issuer: string }> {
  const script = `go mod init provider && go get github.com/zitadel/oidc/v3/example/server/exampleop@${version} && go build -mod=mod -o provider .`;
  const directory = await install(
    {
      name: `zitadel-oidc-${version}`,
      command: 'sh',
      args: ['-c', script],
      files: { 'main.go': program },
      timeoutMs: 900_000,
    },
    skip,
  );
  const [port, address] = [await allocatePort(), `127.0.0.1:${await allocatePort()}`];
  const [url, issuer] = [`http://127.0.0.1:${port}`, `http://${address}`];
  const provider = spawn(join(directory, 'provider'), [address, `${url}/sign-in/callback`], { stdio: 'ignore' });
  onTestFinished(() => void provider.kill());
  await eventually('the provider', async () => (await fetch(`${issuer}/healthz`).catch(() => null))?.ok === true);

  const clientSecretFile = join(createTestDirectory('zitadel'), 'secret');
  writeFileSync(clientSecretFile, 'secret\n');
  // The provider's issuer ends with a slash, which this setting omits.
  const files = writeOidcFiles(url, issuer, { clientId, clientSecretFile, scopes: 'openid email' });
  onTestFinished(() => rmSync(files.directory, { recursive: true }));
  writeAuthFile(files.auth, { people: [{ person: email, roles: ['read'] }] });
  const node = await TestNode.start({ auth: files.auth, oidc: files.oidc, http: { host: '127.0.0.1', port } });
  onTestFinished(() => node.stop());
  return { url, issuer };
}

const post = (visitor: UserAgent, url: string, fields: Readonly<Record<string, string>>): Promise<Response> =>
  visitor.request(url, { method: 'POST', body: new URLSearchParams(fields) });

test('a browser signs in, although only the UserInfo endpoint has the email address', async ({ skip }) => {
  const { url, issuer } = await start('web', skip);
  const visitor = new UserAgent('');
  const login = await visitor.followRedirects(`${url}/sign-in`, (nextUrl) => nextUrl.includes('/login/'));
  const id = new URL(login.url).searchParams.get('authRequestID') ?? '';
  const accepted = await post(visitor, `${issuer}/login/username`, { id, ...account });
  const finalPage = await visitor.followRedirects(new URL(accepted.headers.get('location') ?? '', issuer).href);
  expect(finalPage.url, await finalPage.response.text()).toBe(`${url}/ui/`);
  expect(await (await visitor.request(`${url}/sign-in/session`)).json()).toMatchObject({
    person: { name: email, roles: ['read'] },
  });
});

test('`quorate login` signs in with the device flow', async ({ skip }) => {
  const { url, issuer } = await start('device', skip);
  const state = { XDG_STATE_HOME: createTestDirectory('login') };
  const login = spawn(quorateExecutable, ['login', '--url', url], { env: { ...createCleanEnvironment(), ...state } });
  onTestFinished(() => void login.kill());
  const [errors, closed] = [text(login.stderr), once(login, 'close')];
  let output = '';
  login.stdout.on('data', (bytes) => (output += String(bytes)));
  await eventually('a user code', async () => output.includes('user_code=') || login.exitCode !== null);
  const visitor = new UserAgent('');
  await post(visitor, `${issuer}/device/login`, {
    user_code: /user_code=([\w-]+)/.exec(output)?.[1] ?? '',
    ...account,
  });
  await visitor.request(`${issuer}/device/confirm?action=allowed`);
  await closed;
  expect([output, await errors]).toEqual([expect.stringContaining(email), '']);
  expect(await runCli(['cluster', 'status', '--url', url], state)).toMatchObject({ code: 0 });
});
