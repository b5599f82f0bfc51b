/** How a node tracks faulty archive files, and pages through a verification. */
import { expect, test } from 'vitest';
import type { ArchiveListener, FileFault } from '../../src/common/archive-faults.ts';
import { ArchiveIntegrity } from '../../src/archive/archive-integrity.ts';
import { spansKey } from '../../src/archive/file-name.ts';
import type { RaftNode } from '../../src/replication/raft-node.ts';
import { silentLogger } from '../../src/common/logger.ts';
import type { ArchivedFile } from '../../src/store/log/archive-record.ts';
import { ManualClock } from '../support/manual-clock.ts';

const fileNamed = (name: string): ArchivedFile => ({ name, sha256: name, bytes: 9, filterBytes: 1 }) as ArchivedFile;
const faultOf = (name: string): FileFault => ({ name: spansKey(name), problem: 'missing', reason: '' });

function setUp(names: readonly string[], verify: (file: ArchivedFile) => readonly FileFault[] = () => []) {
  const clock = new ManualClock();
  const logged: object[] = [];
  const log = (fields: object): void => void logged.push(fields);
  const node = { context: { platform: { clock }, logger: { ...silentLogger, warn: log, error: log } } };
  const archive = { files: names.map(fileNamed), loadFiles: async () => archive.files };
  const listeners: ArchiveListener[] = [];
  const integrity = new ArchiveIntegrity(node as unknown as RaftNode, {
    archive,
    reader: { verify: async (file) => verify(file), inspect: async () => null, watch: () => undefined },
    worker: { watch: (listener) => void listeners.push(listener) },
  });
  const report: ArchiveListener = (event) => listeners[0]?.(event);
  return { archive, clock, integrity, logged, report };
}

test('a fault is logged once, and lasts until its file leaves the archive', () => {
  const held = `keep=hold/x-${'a'.repeat(32)}`;
  const { archive, integrity, logged, report } = setUp([held]);
  for (const name of [held, held, 'expired']) report({ kind: 'checked', name: spansKey(name), fault: faultOf(name) });
  expect(logged).toMatchObject([{ file: spansKey(held) }]);
  expect(integrity.status).toMatchObject({ faultyFiles: 1, faults: [{ name: 'spans/keep=hold/x-*.parquet' }] });
  archive.files = [];
  expect(integrity.status.faultyFiles).toBe(0);
});

test('old versions that expiry cannot delete are logged once, and shown until a removal succeeds', () => {
  const { integrity, logged, report } = setUp([]);
  for (let times = 0; times < 2; times += 1) report({ kind: 'removed', warning: 'denied' });
  expect([logged, integrity.status.versionsWarning]).toEqual([[{ error: 'denied' }], 'denied']);
  report({ kind: 'removed', warning: null });
  expect(integrity.status.versionsWarning).toBeNull();
});

test('the pages of a verification cover each file once, and do not blame a file that expired meanwhile', async () => {
  const checked: string[] = [];
  const { archive, clock, integrity } = setUp(['d', 'b', 'a', 'c', 'e'], ({ name }) => {
    checked.push(name);
    clock.pass(3_000);
    if (name === 'b') archive.files = archive.files.filter((file) => file.name > 'b');
    return name === 'b' || name === 'd' ? [faultOf(name)] : [];
  });
  const first = await integrity.verify(null);
  const second = await integrity.verify(first.next);
  expect([first, second, await integrity.verify(second.next)]).toMatchObject([
    { files: 2, faults: [] },
    { files: 2, faults: [faultOf('d')] },
    { files: 1, next: null },
  ]);
  expect(checked).toEqual(['a', 'b', 'c', 'd', 'e']);
});
