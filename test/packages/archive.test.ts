/** The Linux tarballs. They run in an empty environment, without npm, a compiler, a network or a system Node.js. */
import { execFileSync, spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { existsSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { version } from '../../src/common/version.ts';
import { createSmallExport } from '../support/otlp-workload.ts';
import { eventually, QuorateClient } from '../support/quorate-client.ts';
import { SeededRandom } from '../support/seeded-random.ts';
import { BootstrapProcess, findFreeBasePort } from '../system/bootstrap-process.ts';
import { archiveSettings, checkArchiveSearch } from './archive-search.ts';
import { distDir, runSmokeTest, createTempDirectory } from './packages.ts';

const hostArch = process.arch === 'arm64' ? 'arm64' : 'amd64';

/** Unpacks the tarball, and returns its directory. */
function unpack(arch: string): string {
  const directory = createTempDirectory();
  const name = `quorate-${version}-linux-${arch}`;
  execFileSync('tar', ['-xzf', join(distDir, `${name}.tar.gz`), '-C', directory]);
  return join(directory, name);
}

/** Returns the address flags of a single node that listens on three consecutive ports. */
const createAddressFlags = (port: number): string[] => [
  '--cluster',
  `n1=127.0.0.1:${port + 2}`,
  '--http',
  `127.0.0.1:${port + 1}`,
  '--grpc',
  `127.0.0.1:${port}`,
];

test('the tarball for the host architecture runs three nodes', async () => {
  const directory = unpack(hostArch);
  expect(existsSync(join(directory, 'docs/install.md'))).toBe(true);
  expect(readFileSync(join(directory, 'lib/sbom.cdx.json'), 'utf8')).toContain(
    `"pkg:generic/node@${process.versions.node}"`,
  );
  // The launcher needs `readlink` and `dirname`.
  await runSmokeTest(join(directory, 'bin/quorate'), { PATH: '/usr/bin:/bin' });
});

test('the tarball of the manual has the same site as the program', () => {
  const directory = createTempDirectory();
  execFileSync('tar', [
    '-xzf',
    join(distDir, `quorate-manual-${version}.tar.gz`),
    '--strip-components=1',
    '-C',
    directory,
  ]);
  expect(existsSync(join(directory, 'index.html'))).toBe(true);
  execFileSync('diff', ['--recursive', directory, join(unpack(hostArch), 'lib/manual')]);
});

test('the tarball for the host architecture searches archived traces with its bundled DuckDB', async () => {
  const [port, data] = [await findFreeBasePort(), createTempDirectory()];
  const args = [
    'start',
    '--id',
    'n1',
    '--data',
    join(data, 'node'),
    '--archive',
    join(data, 'archive'),
    ...createAddressFlags(port),
  ];
  const node = new BootstrapProcess(
    args,
    { PATH: '/usr/bin:/bin', ...archiveSettings },
    join(unpack(hostArch), 'bin/quorate'),
    {},
  );
  onTestFinished(async () => void (await node.stop()));
  await checkArchiveSearch(`http://127.0.0.1:${port + 1}`);
});

const emulator = 'qemu-aarch64-static';
const canEmulate =
  hostArch === 'amd64' && [emulator, 'apt-get'].every((tool) => spawnSync(tool, ['--version']).status === 0);
if (!canEmulate) console.log(`The arm64 tarball test is skipped: it needs ${emulator} and Debian's packages.`);

/** Unpacks Debian's C and C++ libraries for arm64. Uses separate package lists, so that the host's are unchanged. */
function unpackArm64Libraries(): string {
  const directory = createTempDirectory();
  const script = `
    mkdir -p lists/partial cache/archives/partial root
    options=(-qq -o APT::Architecture=arm64 -o APT::Architectures::=arm64 -o Dir::State::lists=$PWD/lists -o Dir::Cache=$PWD/cache
      -o APT::Sandbox::User=root)
    apt-get "\${options[@]}" update
    apt-get "\${options[@]}" download libc6:arm64 libstdc++6:arm64 libgcc-s1:arm64 libatomic1:arm64
    for package in *.deb; do dpkg --extract "$package" root; done`;
  execFileSync('bash', ['-euo', 'pipefail', '-c', script], { cwd: directory, stdio: ['ignore', 'ignore', 'pipe'] });
  return join(directory, 'root');
}

test.skipIf(!canEmulate)('the arm64 tarball accepts an export and serves a lookup', async () => {
  const lib = join(unpack('arm64'), 'lib');
  const port = await findFreeBasePort();
  const args = [
    join(lib, 'quorate.js'),
    'start',
    '--id',
    'n1',
    '--data',
    createTempDirectory(),
    ...createAddressFlags(port),
  ];
  const node = spawn(emulator, ['-L', unpackArm64Libraries(), join(lib, 'node'), ...args], { stdio: 'ignore' });
  const exited = once(node, 'exit');
  onTestFinished(() => void node.kill('SIGKILL'));
  const client = new QuorateClient({ id: 'n1', url: `http://127.0.0.1:${port + 1}` });
  onTestFinished(() => client.close());
  const { body, traceId, spanIds } = createSmallExport(new SeededRandom(3), { spans: 2 });
  await eventually('an acknowledged export', async () => (await client.export(body)).outcome === 'ok', {
    timeoutMs: 180_000,
  });
  expect((await client.fetchSpanIds(traceId)).toSorted()).toEqual(spanIds.toSorted());
  node.kill('SIGTERM');
  expect(await exited).toEqual([0, null]);
});
