/** Tests `quorate certificates create`, and that nodes can load its files. */
import { X509Certificate } from 'node:crypto';
import { readFileSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, expect, test } from 'vitest';
import { silentLogger } from '../../../../src/common/logger.ts';
import { listSubjectAltNames } from '../../../../src/platform/certificates.ts';
import { CertificateFiles } from '../../../../src/platform/real/certificate-files.ts';
import { realClock } from '../../../../src/platform/real/clock.ts';
import { runCli } from '../../run-quorate.ts';
import { createTestDirectory } from '../../../support/fixtures.ts';

const directory = createTestDirectory('certificates', afterAll);

const create = (...args: string[]) => runCli(['certificates', 'create', ...args]);
const readCertificate = (...path: string[]): X509Certificate =>
  new X509Certificate(readFileSync(join(directory, ...path)));

test('creates node and client certificates, and renews them with the same CA', async () => {
  const cluster = 'n1=10.0.0.1:4319,n2=n2.example:4319';
  expect(await create('--ca', directory, '--node', cluster, '--client', 'collector')).toMatchObject({ code: 0 });
  const [authority, first] = [readCertificate('ca.crt'), readCertificate('n1', 'tls.crt')];
  expect(listSubjectAltNames(first)).toEqual(expect.arrayContaining(['n1', '10.0.0.1', 'localhost']));
  expect(listSubjectAltNames(readCertificate('collector', 'tls.crt'))).toEqual(['collector']);
  expect(statSync(join(directory, 'ca.key')).mode & 0o077).toBe(0);

  expect(await create('--ca', directory, '--node', 'n1=10.0.0.9')).toMatchObject({ code: 0 });
  expect(readCertificate('ca.crt').fingerprint256).toBe(authority.fingerprint256);
  expect(readCertificate('n1', 'tls.crt').fingerprint256).not.toBe(first.fingerprint256);
  const common = { clock: realClock, logger: silentLogger, flag: '--peer-tls', trustMode: 'peers' } as const;
  for (const node of ['n1', 'n2']) await CertificateFiles.open({ ...common, node, directory: join(directory, node) });
});

test.each([
  ['a missing --node', ['--ca', directory], '--client NAME,... is required'],
  ['a missing --ca', ['--node', 'n1=10.0.0.1'], '--ca is required.'],
  [
    'the same name for a node and a client',
    ['--ca', directory, '--node', 'n1=a', '--client', 'n1'],
    'n1 appears in both --node and --client',
  ],
  [
    "a node's directory as --ca",
    ['--ca', join(directory, 'n1'), '--node', 'n1=a'],
    'must contain both ca.crt and ca.key',
  ],
])('rejects %s', async (_, args, message) => {
  const { code, stderr } = await create(...args);
  expect({ code, stderr }).toEqual({ code: 1, stderr: expect.stringContaining(message) as string });
});
