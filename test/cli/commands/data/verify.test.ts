/** Runs `quorate verify --data` and `quorate reindex` on the files of a real node. */
import { createHash } from 'node:crypto';
import { cpSync, mkdtempSync, readdirSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { afterAll, beforeAll, beforeEach, describe, expect, it } from 'vitest';
import type { Logger } from '../../../../src/common/logger.ts';
import { copyDirectory } from '../../../../src/platform/real/directory-copy.ts';
import { checkLevelFiles } from '../../../../src/platform/real/level-files.ts';
import { openLevel } from '../../../../src/platform/real/key-value.ts';
import { openRealPlatform } from '../../../../src/platform/real/platform.ts';
import { asIndex } from '../../../../src/raft/types.ts';
import { decodeEntry, encodeEntry, sealEntry } from '../../../../src/store/log/entry.ts';
import { bucketKey, verifyRecord, addRecordChecksum } from '../../../../src/store/index/index-records.ts';
import { entryKey } from '../../../../src/store/log/log-keys.ts';
import { decodePostings, encodePostings } from '../../../../src/store/index/postings.ts';
import type { KeyValueStore } from '../../../../src/platform/key-value.ts';
import { reindexDirectory } from '../../../../src/recovery/reindex-directory.ts';
import { verifyDirectory } from '../../../../src/recovery/verify-directory.ts';
import { TestNode } from '../../../api/test-node.ts';
import { applyDamage, type FileDamage } from '../../../platform/damage/file-damage.ts';
import { createSmallExport } from '../../../support/otlp-workload.ts';
import { QuorateClient } from '../../../support/quorate-client.ts';
import { SeededRandom } from '../../../support/seeded-random.ts';
import { runCli } from '../../run-quorate.ts';

let root = '';
let intact = '';
let data = '';
const traces: { readonly traceId: string; readonly spanIds: readonly string[] }[] = [];

async function sendTraces(node: TestNode, count: number, random: SeededRandom): Promise<void> {
  const client = new QuorateClient({ id: 'n1', url: node.url });
  for (let written = 0; written < count; written += 1) {
    const { body, ...sent } = createSmallExport(random, { spans: 2 });
    expect((await client.export(body)).outcome).toBe('ok');
    traces.push(sent);
  }
  client.close();
}

/** Runs the node twice, so that the log and the index each have data in a LevelDB table and in a write-ahead log. */
beforeAll(async () => {
  root = mkdtempSync(join(tmpdir(), 'quorate-verify-'));
  intact = join(root, 'whole');
  const random = new SeededRandom(1);
  for (const count of [60, 40]) {
    const node = await TestNode.start({}, intact);
    await sendTraces(node, count, random);
    await node.stopAndKeepData();
  }
});
afterAll(() => rmSync(root, { recursive: true, force: true }));
beforeEach(() => {
  data = join(root, 'data');
  rmSync(data, { recursive: true, force: true });
  cpSync(intact, data, { recursive: true });
});

/** Returns the SHA-256 of every file under the directory, by path. */
function hashFiles(directory: string): Record<string, string> {
  const files = readdirSync(directory, { recursive: true, withFileTypes: true }).filter((file) => file.isFile());
  return Object.fromEntries(
    files.map(({ parentPath, name }) => {
      const path = join(parentPath, name);
      return [path, createHash('sha256').update(readFileSync(path)).digest('hex')];
    }),
  );
}

/** Runs the checks of `verify` in this process. Returns each finding as `PART LOCATION: PROBLEM`. */
async function listFindings(): Promise<string[]> {
  const before = hashFiles(data);
  const copy = await copyDirectory(data);
  const results: string[] = [];
  try {
    for (const store of ['log', 'index'])
      for (const { file, what } of await checkLevelFiles(join(copy.path, store)))
        results.push(`files ${store}/${file}: ${what}`);
    const { disk, codec } = await openRealPlatform({ dataDir: copy.path });
    await verifyDirectory({
      disk,
      codec,
      onFinding: ({ part, where, what }) => results.push(`${part} ${where}: ${what}`),
    });
  } finally {
    await copy.remove();
  }
  expect(hashFiles(data)).toEqual(before);
  expect(readdirSync(root)).toHaveLength(2);
  return results;
}

/** Places the damage to a table inside a value. A corrupt key would make LevelDB abort the test process. */
const tableOffsetBytes = 64;

/** Damages the middle of the largest file whose name starts or ends with `namePart`. */
function corruptFile(store: 'log' | 'index', namePart: string, method: FileDamage['method'], extent = 0): void {
  const directory = join(data, store);
  const getSize = (file: string): number => statSync(join(directory, file)).size;
  const files = readdirSync(directory).filter((file) => file.endsWith(namePart) || file.startsWith(namePart));
  const [file = ''] = files.sort((a, b) => getSize(b) - getSize(a));
  const offset = Math.floor(getSize(file) / 2) + (namePart === '.ldb' ? tableOffsetBytes : 0);
  applyDamage(directory, { file, kind: 'table', method, offset, extent });
}

/** Modifies records through LevelDB, so that their checksums stay valid. */
async function rewrite(store: 'log' | 'index', change: (keyValue: KeyValueStore) => Promise<void>): Promise<void> {
  const options = { compression: false, writeBufferBytes: 4 * 1024 * 1024, dataDir: data };
  const keyValue = await openLevel(join(data, store), options);
  await change(keyValue);
  await keyValue.close();
}

async function changeEntry(index: number, change: (record: Uint8Array) => Uint8Array): Promise<void> {
  await rewrite('log', async (keyValue) => {
    const record = await keyValue.get(entryKey(index));
    if (record === undefined) throw new Error('no entry');
    await keyValue.batch([{ type: 'put', key: entryKey(index), value: change(record) }], { sync: true });
  });
}

describe('verify --data', () => {
  // Invariant X8 in test/sim/invariants.ts.
  it('finds nothing in an intact directory, both in process and from the command line', async () => {
    expect(await listFindings()).toEqual([]);
    const { code, stdout } = await runCli(['verify', '--data', data]);
    expect(stdout).toMatch(/entries 1 to 102, 100 blocks, \d+ bytes; index up to 102: intact\.\n$/);
    expect(code).toBe(0);
    expect(readdirSync(root).toSorted()).toEqual(['data', 'whole']);
  });

  it('is rejected while a node is running, and does not prevent a later start', async () => {
    const node = await TestNode.start({}, data);
    try {
      // Use a child process, because the lock excludes only other processes.
      const { code, stderr } = await runCli(['verify', '--data', data]);
      expect(stderr).toMatch(/is in use by a running node.*`quorate verify --url http:\/\/HOST:4318`/);
      expect(code).toBe(1);
    } finally {
      await node.stopAndKeepData();
    }
    expect(await listFindings()).toEqual([]);
    await (await TestNode.start({}, data)).stopAndKeepData();
  });

  it('rejects a path that is not a data directory', async () => {
    await expect(copyDirectory(join(root, 'nothing'))).rejects.toThrow(/does not exist/);
    await expect(copyDirectory(dirname(data))).rejects.toThrow(/is not a data directory/);
  });

  const corruptions: readonly [label: string, corrupt: () => void, expected: readonly RegExp[]][] = [
    [
      'a flipped bit in a table of the log',
      () => corruptFile('log', '.ldb', 'flip'),
      [/^files log\/\d+\.ldb: checksum mismatch in data block at byte \d+/, /^log entry \d+: checksum mismatch/],
    ],
    [
      'a flipped bit in the write-ahead log',
      () => corruptFile('log', '.log', 'flip'),
      [/^files log\/\d+\.log: checksum mismatch in record at byte/],
    ],
    [
      'a truncated write-ahead log',
      () => corruptFile('log', '.log', 'cut'),
      [/^hard state the end of the log: this node acknowledged entries up to 102, but the log ends at entry \d+/],
    ],
    [
      'a missing write-ahead log',
      () => corruptFile('log', '.log', 'delete'),
      [
        /^hard state the end of the log: /,
        /^index the flush record: the index covers entries up to 102, but the log ends at/,
      ],
    ],
    ['a missing table', () => corruptFile('log', '.ldb', 'delete'), [/^log its store: failed to open/]],
    [
      'a flipped bit in MANIFEST',
      () => corruptFile('log', 'MANIFEST', 'flip'),
      [/^files log\/MANIFEST-\d+: checksum mismatch in record/],
    ],
    ['a missing CURRENT', () => corruptFile('log', 'CURRENT', 'delete'), [/^files log\/CURRENT: file is missing/]],
    [
      'a flipped bit in CURRENT',
      () => corruptFile('log', 'CURRENT', 'flip'),
      [/^files log\/CURRENT: (references|does not reference)/],
    ],
    [
      'a corrupt copy of the hard state',
      () => {
        const bytes = readFileSync(join(data, 'hard-state'));
        writeFileSync(join(data, 'hard-state'), bytes.fill(7, 100, 200));
      },
      [/^hard state its copies: /],
    ],
    ['a missing hard state', () => rmSync(join(data, 'hard-state')), [/^hard state the file: it is empty/]],
    ['a missing log', () => rmSync(join(data, 'log'), { recursive: true }), [/^log (the )?base record: .*missing/]],
    [
      'a flipped bit in a table of the index',
      () => corruptFile('index', '.ldb', 'flip'),
      [/^files index\/\d+\.ldb: checksum mismatch in data block at byte/],
    ],
  ];
  it.each(corruptions)('reports %s', async (_, corrupt, expected) => {
    corrupt();
    const results = await listFindings();
    for (const pattern of expected) expect(results).toContainEqual(expect.stringMatching(pattern));
  });

  it('reports an entry with a modified payload and a valid checksum', async () => {
    await changeEntry(20, (record) => {
      const { payload, ...entry } = decodeEntry(record);
      const modified = Uint8Array.from(payload);
      modified[payload.length - 1] = (modified[payload.length - 1] ?? 0) ^ 1;
      return encodeEntry({ ...entry, payload: modified });
    });
    expect(await listFindings()).toEqual(['log entry 20: payload does not match the hash in the header']);
  });

  it('reports an entry that was replaced by one from another log', async () => {
    await changeEntry(20, (record) => {
      const { hash: _, ...unsealed } = decodeEntry(record);
      return encodeEntry(sealEntry({ ...unsealed, timeMs: unsealed.timeMs + 1 }));
    });
    expect(await listFindings()).toContain('log entry 21: hash chain is broken after entry 20');
  });

  it('reports consecutive missing entries as one finding', async () => {
    await rewrite('log', (keyValue) =>
      keyValue.batch(
        [30, 31, 32].map((index) => ({ type: 'del', key: entryKey(index) })),
        { sync: true },
      ),
    );
    expect(await listFindings()).toEqual(['log entries 30 to 32: records are missing']);
  });

  /** Changes the postings (the log indexes of the blocks) of the first trace in window 0 of the index. */
  async function changePostings(change: (indices: readonly number[]) => number[]): Promise<void> {
    await rewrite('index', async (keyValue) => {
      for (let bucket = 0; bucket < 256; bucket += 1) {
        const key = bucketKey(0, bucket);
        const record = await keyValue.get(key);
        if (record === undefined) continue;
        const [first, ...rest] = decodePostings(verifyRecord(key, record, 'a bucket'), bucket, asIndex(1)) ?? [];
        if (first === undefined) continue;
        const changed = { ...first, indices: change(first.indices).map(asIndex) };
        const value = addRecordChecksum(key, encodePostings([changed, ...rest], asIndex(1)));
        await keyValue.batch([{ type: 'put', key, value }], { sync: true });
        return;
      }
    });
  }

  it('reports a block that is missing from the postings of one of its traces', async () => {
    await changePostings(() => []);
    expect(await listFindings()).toEqual([
      expect.stringMatching(/^index window 0: missing posting for trace fingerprint \d+ in block \d+/),
    ]);
  });

  it('reports a posting for a block that does not contain the trace', async () => {
    await changePostings((indices) => [...indices, 60]);
    expect(await listFindings()).toEqual([
      expect.stringMatching(/^index window 0: posting for trace .* points to block 60, which does not contain it/),
    ]);
  });

  it('prints a line for each finding, or JSON, and exits 1', async () => {
    corruptFile('log', '.ldb', 'flip');
    const table = await runCli(['verify', '--data', data]);
    expect(table.code).toBe(1);
    expect(table.stdout).toMatch(
      /: 2 findings\.\n\nPART +LOCATION +PROBLEM\nfiles +log\/\d+\.ldb .*\nlog +entry \d+ .*\n\nNothing was changed\. Start this node while .*\n$/,
    );
    const json = await runCli(['verify', '--json', '--data', data]);
    expect(json.code).toBe(1);
    const { sound, findings: listed } = JSON.parse(json.stdout) as { sound: boolean; findings: unknown[] };
    expect([sound, listed.length]).toEqual([false, 2]);
  });
});

describe('reindex', () => {
  const lines: string[] = [];
  const record = (_: object, message: string): void => void lines.push(message);
  const logger: Logger = { debug: record, info: record, warn: record, error: record };

  /** Asserts that a node starts, finds every trace, and does not rebuild the index. */
  async function expectIndexUsed(): Promise<void> {
    lines.length = 0;
    const node = await TestNode.start({}, data, logger);
    const client = new QuorateClient({ id: 'n1', url: node.url });
    for (const { traceId, spanIds } of traces)
      expect((await client.fetchSpanIds(traceId)).toSorted()).toEqual([...spanIds].toSorted());
    client.close();
    await node.stopAndKeepData();
    expect(lines.filter((line) => line.includes('rebuilding the index'))).toEqual([]);
  }

  it('rebuilds a corrupt index, and the next start uses it', async () => {
    corruptFile('index', 'MANIFEST', 'flip');
    const { code, stdout } = await runCli(['reindex', '--data', data]);
    expect(stdout).toMatch(/^Rebuilt the index of .* up to log entry 10[12]\. You can now start the node\.\n$/);
    expect(code).toBe(0);
    expect(await listFindings()).toEqual([]);
    await expectIndexUsed();
  });

  it('leaves a usable partial index when it is interrupted', async () => {
    let steps = 0;
    const platform = await openRealPlatform({ dataDir: data });
    const shouldStop = (): boolean => (steps += 1) > 1;
    const { indexedTo, last } = await reindexDirectory({ platform, shouldStop, batchSize: 30 });
    expect([indexedTo, last >= 101]).toEqual([30, true]);
    expect(await listFindings()).toEqual([]);
    await expectIndexUsed();
  });

  it('rejects an incomplete log, and explains that the node repairs it from its peers', async () => {
    corruptFile('log', '.log', 'delete');
    const platform = await openRealPlatform({ dataDir: data });
    await expect(reindexDirectory({ platform, shouldStop: () => false })).rejects.toThrow(
      /start the node, which will fetch them from its peers/,
    );
  });
});
