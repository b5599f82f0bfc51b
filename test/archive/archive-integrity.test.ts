/** Tests how a node tracks faulty archive files and paginates a verification. */
import { setImmediate } from 'node:timers/promises';
import { expect, test } from 'vitest';
import type { ArchiveListener, FileFault } from '../../src/common/archive-faults.ts';
import { ArchiveIntegrity } from '../../src/archive/archive-integrity.ts';
import { toParquetKey } from '../../src/archive/file-name.ts';
import type { RaftNode } from '../../src/replication/raft-node.ts';
import { silentLogger } from '../../src/common/logger.ts';
import type { ArchivedFile } from '../../src/store/log/archive-record.ts';
import { ManualClock } from '../support/manual-clock.ts';

const createFile = (name: string): ArchivedFile => ({ name, sha256: name, bytes: 9, filterBytes: 1 }) as ArchivedFile;
const createFault = (name: string): FileFault => ({ name: toParquetKey(name), problem: 'missing', reason: '' });

function setUp(names: readonly string[], verify: (file: ArchivedFile) => readonly FileFault[] = () => []) {
  const clock = new ManualClock();
  const logged: object[] = [];
  const log = (fields: object): void => void logged.push(fields);
  const replica = { linearize: async (): Promise<void> => undefined };
  const node = {
    context: {
      knownFaults: { archiveFaults: [], setArchiveFaults: () => undefined },
      peers: { connected: [] },
      platform: { clock },
      logger: { ...silentLogger, warn: log, error: log },
    },
    requireGroup: () => ({ replica }),
  };
  const archive = { files: names.map(createFile), loadFiles: async () => archive.files };
  const listeners: ArchiveListener[] = [];
  const integrity = new ArchiveIntegrity(node as unknown as RaftNode, {
    archive,
    reader: {
      verify: async (file) => verify(file),
      inspect: async () => null,
      listSizes: async () => new Map(),
      watch: () => undefined,
    },
    worker: { watch: (listener) => void listeners.push(listener) },
  });
  const report: ArchiveListener = (event) => listeners[0]?.(event);
  return { archive, clock, integrity, logged, replica, report };
}

test('logs a fault once, and reports it until its file leaves the archive', async () => {
  const heldCopyName = `keep=hold/x-${'a'.repeat(32)}`;
  const { archive, integrity, logged, report } = setUp([heldCopyName]);
  for (const name of [heldCopyName, heldCopyName, 'expired'])
    report({ kind: 'checked', name: toParquetKey(name), fault: createFault(name) });
  await setImmediate();
  expect(logged).toMatchObject([{ file: toParquetKey(heldCopyName) }]);
  expect(integrity.status).toMatchObject({ faultyFiles: 1, faults: [{ name: 'spans/keep=hold/x-*.parquet' }] });
  archive.files = [];
  expect(integrity.status.faultyFiles).toBe(0);
});

test.each([
  ['the leader has removed it', 0],
  ['the leader still lists it', 1],
  ['there is no leader', 1],
] as const)('on a lagging node, if a file is missing and %s, there are %i faults', async (situation, count) => {
  const createLaggingNode = (): ReturnType<typeof setUp> => {
    const setup = setUp(['a'], ({ name }) => [createFault(name)]);
    setup.replica.linearize = async () => {
      if (situation === 'there is no leader') throw new Error('no leader');
      if (situation === 'the leader has removed it') setup.archive.files = [];
    };
    return setup;
  };
  const { integrity, logged, report } = createLaggingNode();
  report({ kind: 'checked', name: toParquetKey('a'), fault: createFault('a') });
  await setImmediate();
  expect([logged.length, integrity.status.faultyFiles]).toEqual([count, count]);
  expect((await createLaggingNode().integrity.verify(null)).faults).toHaveLength(count);
});

test('logs once that expiry cannot delete old versions, and reports it until a removal succeeds', () => {
  const { integrity, logged, report } = setUp([]);
  for (let attempt = 0; attempt < 2; attempt += 1) report({ kind: 'removed', warning: 'denied' });
  expect([logged, integrity.status.versionsWarning]).toEqual([[{ error: 'denied' }], 'denied']);
  report({ kind: 'removed', warning: null });
  expect(integrity.status.versionsWarning).toBeNull();
});

test('a paginated verification checks each file once, and ignores faults of files that expired meanwhile', async () => {
  const checked: string[] = [];
  const { archive, clock, integrity } = setUp(['d', 'b', 'a', 'c', 'e'], ({ name }) => {
    checked.push(name);
    clock.advance(3_000);
    if (name === 'b') archive.files = archive.files.filter((file) => file.name > 'b');
    return name === 'b' || name === 'd' ? [createFault(name)] : [];
  });
  const first = await integrity.verify(null);
  const second = await integrity.verify(first.next);
  expect([first, second, await integrity.verify(second.next)]).toMatchObject([
    { files: 2, faults: [] },
    { files: 2, faults: [createFault('d')] },
    { files: 1, next: null },
  ]);
  expect(checked).toEqual(['a', 'b', 'c', 'd', 'e']);
});
