/** Validation, reloading and expiry warnings for the certificates of `--tls` and `--peer-tls`. */
import { rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeEach, expect, test } from 'vitest';
import type { Logger } from '../../src/common/logger.ts';
import { CertificateFiles } from '../../src/platform/real/certificate-files.ts';
import { expiredValidity, TestAuthority, writeCertificates } from '../support/certificates.ts';
import { createTestDirectory } from '../support/fixtures.ts';

const directory = createTestDirectory('files', afterAll);
const [authority, otherAuthority] = [await TestAuthority.create(), await TestAuthority.create()];

const lines: string[] = [];
const recordLine = (_fields: object, message: string): void => void lines.push(message);
const logger: Logger = { debug: recordLine, info: recordLine, warn: recordLine, error: recordLine };
/** Timers fire only when the test calls them. */
const timers: (() => void)[] = [];
let nowMs = Date.now();
const clock = {
  nowMs: () => nowMs,
  monotonicMs: () => nowMs,
  after: (_delayMs: number, run: () => void) => {
    timers.push(run);
    return () => undefined;
  },
};
const open = () =>
  CertificateFiles.open({ flag: '--peer-tls', directory, trustMode: 'peers', node: 'n1', clock, logger });

beforeEach(async () => {
  lines.length = timers.length = 0;
  nowMs = Date.now();
  writeCertificates(directory, await authority.issueNodeCertificate('n1'), authority.certificate);
});

test.each([
  [
    'a file is missing',
    async () => rmSync(join(directory, 'tls.key')),
    /tls\.key is missing\. Run `quorate certificates create`/,
  ],
  ['a file is not PEM', async () => writeFileSync(join(directory, 'ca.crt'), 'x'), /ca\.crt is not a PEM certificate/],
  [
    'the certificate is signed by another authority',
    async () => writeFileSync(join(directory, 'ca.crt'), otherAuthority.certificate),
    /ca\.crt does not contain the CA that signed tls\.crt/,
  ],
  [
    'the certificate belongs to another node',
    async () =>
      writeCertificates(
        directory,
        await authority.issueNodeCertificate('n2', { names: ['n2'] }),
        authority.certificate,
      ),
    /tls\.crt is valid for n2, not n1, so other nodes would reject this node/,
  ],
  [
    'the certificate is valid only for servers',
    async () =>
      writeCertificates(
        directory,
        await authority.issueNodeCertificate('n1', { purposes: ['server'] }),
        authority.certificate,
      ),
    /tls\.crt does not allow both server and client authentication/,
  ],
])('a node does not start if %s', async (_, breakFiles, message) => {
  await breakFiles();
  await expect(open()).rejects.toThrow(message);
});

test('keeps the current certificate if its replacement has expired', async () => {
  const files = await open();
  const { expiresAtMs: expiresMs } = files;
  writeCertificates(
    directory,
    await authority.issueNodeCertificate('n1', { validity: expiredValidity }),
    authority.certificate,
  );
  await files.reload();
  expect(lines).toEqual([expect.stringMatching(/keeping the previous ones: tls\.crt has expired/)]);
  expect(files.expiresAtMs).toBe(expiresMs);
});

test('reports no error if the key and the certificate are replaced one at a time', async () => {
  const files = await open();
  const { certificate, key } = await authority.issueNodeCertificate('n1');
  const isManual = false;
  writeFileSync(join(directory, 'tls.key'), key);
  await files.reload(isManual);
  writeFileSync(join(directory, 'tls.crt'), certificate);
  await files.reload(isManual);
  expect(lines).toEqual([expect.stringContaining('reloaded the --peer-tls certificates')]);
  expect(files.failureCount).toBe(0);
});

test('warns once, 14 days before the certificate expires', async () => {
  const dayMs = 86_400_000;
  const validity = { notBefore: new Date(nowMs - dayMs), notAfter: new Date(nowMs + 15 * dayMs) };
  writeCertificates(directory, await authority.issueNodeCertificate('n1', { validity }), authority.certificate);
  const files = await open();
  files.startWatching();
  expect(lines).toEqual([]);
  // Two days later, run two periodic checks. Each schedules the next timer when it has finished.
  for (nowMs += 2 * dayMs; timers.length < 3;) {
    const due = timers.at(-1);
    const count = timers.length;
    due?.();
    await expect.poll(() => timers.length).toBe(count + 1);
  }
  expect(lines).toEqual([expect.stringMatching(/^the --peer-tls certificate expires at .*; replace its files/)]);
  files.close();
});
