/** Runs commands against a node that requires TLS client certificates. */
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { TestNode } from '../../api/test-node.ts';
import { TestAuthority, trustAuthorities, writeCertificates } from '../../support/certificates.ts';
import { deepTest } from '../../support/depth.ts';
import { createTestDirectory } from '../../support/fixtures.ts';
import { runCli } from '../run-quorate.ts';

const directory = createTestDirectory('access', afterAll);
const caFile = join(directory, 'admin', 'ca.crt');
let secure: TestNode;
let plain: TestNode;
beforeAll(async () => {
  const authority = await TestAuthority.create();
  trustAuthorities(authority);
  writeCertificates(join(directory, 'n1'), await authority.issueNodeCertificate('n1'), authority.certificate);
  writeCertificates(join(directory, 'admin'), await authority.issueClientCertificate('admin'), authority.certificate);
  const tls = { directory: join(directory, 'n1'), mode: 'require', clientCertificates: 'required' } as const;
  [secure, plain] = await Promise.all([TestNode.start({ tls }), TestNode.start()]);
});
afterAll(async () => {
  await Promise.all([secure.stop(), plain.stop()]);
});

const runStatus = (url: string, ...args: string[]) => runCli(['cluster', 'status', '--url', url, ...args]);

test('a command connects with a trusted CA and a client certificate', async () => {
  const { code, stderr } = await runStatus(secure.url, '--ca-file', caFile, '--certificate', join(directory, 'admin'));
  expect({ code, stderr }).toEqual({ code: 0, stderr: '' });
});

test('`quorate backup` accepts the same TLS flags', async () => {
  const access = ['--ca-file', caFile, '--certificate', join(directory, 'admin')];
  const { code, stderr } = await runCli(['backup', '--url', secure.url, '--to', join(directory, 'backup'), ...access]);
  expect({ code, stderr }).toEqual({ code: 0, stderr: '' });
});

deepTest('each TLS misconfiguration produces an error that names its cause', async () => {
  const outcomes = await Promise.all([
    runStatus(secure.url),
    runStatus(secure.url, '--ca-file', caFile),
    runStatus(secure.url.replace('https:', 'http:')),
    runStatus(plain.url.replace('http:', 'https:')),
    runStatus(secure.url, '--ca-file', '/nowhere'),
  ]);
  expect(outcomes.map(({ stderr }) => stderr)).toEqual([
    expect.stringMatching(/^failed to verify the certificate of .* --ca-file FILE/),
    expect.stringContaining('a client certificate is required'),
    expect.stringContaining('this port requires TLS: use https://'),
    expect.stringMatching(/does not use TLS: use http:\/\//),
    expect.stringMatching(/^--ca-file: failed to read \/nowhere/),
  ]);
});
