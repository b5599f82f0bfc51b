/** `quorate certificates create`, and what nodes make of its files. */
import { X509Certificate } from 'node:crypto';
import { readFileSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, expect, test } from 'vitest';
import { silentLogger } from '../../../../src/common/logger.ts';
import { listSubjectAltNames } from '../../../../src/platform/certificates.ts';
import { CertificateFiles } from '../../../../src/platform/real/certificate-files.ts';
import { realClock } from '../../../../src/platform/real/clock.ts';
import { run } from '../../run-quorate.ts';
import { createTestDirectory } from '../../../support/fixtures.ts';

const directory = createTestDirectory('certificates', afterAll);

const create = (...args: string[]) => run(['certificates', 'create', ...args]);
const inFile = (...path: string[]): X509Certificate => new X509Certificate(readFileSync(join(directory, ...path)));

test('makes what nodes and clients need, and renews it with the same authority', async () => {
  const cluster = 'n1=10.0.0.1:4319,n2=n2.example:4319';
  expect(await create('--ca', directory, '--node', cluster, '--client', 'collector')).toMatchObject({ code: 0 });
  const [authority, first] = [inFile('ca.crt'), inFile('n1', 'tls.crt')];
  expect(listSubjectAltNames(first)).toEqual(expect.arrayContaining(['n1', '10.0.0.1', 'localhost']));
  expect(listSubjectAltNames(inFile('collector', 'tls.crt'))).toEqual(['collector']);
  expect(statSync(join(directory, 'ca.key')).mode & 0o077).toBe(0);

  expect(await create('--ca', directory, '--node', 'n1=10.0.0.9')).toMatchObject({ code: 0 });
  expect(inFile('ca.crt').fingerprint256).toBe(authority.fingerprint256);
  expect(inFile('n1', 'tls.crt').fingerprint256).not.toBe(first.fingerprint256);
  const common = { clock: realClock, logger: silentLogger, flag: '--peer-tls', trusts: 'peers' } as const;
  for (const node of ['n1', 'n2']) await CertificateFiles.open({ ...common, node, directory: join(directory, node) });
});

test.each([
  ['no node', ['--ca', directory], '--node is missing.'],
  ['no directory', ['--node', 'n1=10.0.0.1'], '--ca is missing.'],
  ['one name twice', ['--ca', directory, '--node', 'n1=a', '--client', 'n1'], 'n1 is in --node and in --client.'],
  [
    'the directory of a node',
    ['--ca', join(directory, 'n1'), '--node', 'n1=a'],
    'does not hold both ca.crt and ca.key',
  ],
])('refuses %s', async (_, args, message) => {
  const { code, stderr } = await create(...args);
  expect({ code, stderr }).toEqual({ code: 1, stderr: expect.stringContaining(message) as string });
});
