/**
 * Only the cluster that owns an archive may change it or recreate a lost ownership marker. A cluster that takes over
 * can derive the metadata of a file from its contents.
 */
import { cpSync, globSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeEach, describe, expect, test } from 'vitest';
import { toAdoptedName, toParquetKey } from '../../../src/archive/file-name.ts';
import type { OwnerClaim } from '../../../src/archive/location-control.ts';
import { createWritingProcess } from '../../../src/archive/process/writing-process.ts';
import { asIndex, asTerm, type Entry, zeroHash } from '../../../src/raft/types.ts';
import { getClusterEpoch } from '../../../src/store/epoch.ts';
import type { ArchivedFile } from '../../../src/store/log/archive-record.ts';
import { createTestDirectory } from '../../support/fixtures.ts';
import { createKeywordExport } from '../../support/keyword-export.ts';
import { buildBlock, toAsyncIterable } from './block-fixtures.ts';

const directory = createTestDirectory('location-control', afterAll);
const location = join(directory, 'archive');
const marker = join(location, 'quorate-archive.json');
const worker = createWritingProcess({ location, directory: join(directory, 'scratch') });
afterAll(async () => worker.close());
const { control } = worker;

const [previous, successor] = ['c', 'c.1.restored'];
const epoch = getClusterEpoch(previous);
const asOf = { epoch, term: 2, index: 17 };
const traceIds = ['1'.repeat(32), '2'.repeat(32)] as const;
const entry: Entry = {
  ...{ index: asIndex(5), term: asTerm(1), kind: 'block', timeMs: 1_797_516_000_000 },
  payload: buildBlock(Buffer.concat(traceIds.map((traceId) => createKeywordExport(traceId, 'word')))),
  ...{ previousHash: zeroHash, payloadHash: zeroHash, hash: zeroHash },
};

let claim: OwnerClaim;
let file: ArchivedFile;
control.enforceOwnership(() => claim);

const write = (first: number): Promise<readonly ArchivedFile[]> =>
  worker.write({
    ...{
      cluster: claim.cluster,
      isNewArchive: claim.isNew,
      epoch: getClusterEpoch(claim.cluster),
      keep: [],
      proofs: true,
    },
    ...{ first: asIndex(first), last: asIndex(first + 5), cleanTo: asIndex(0) },
    ...{ readBlocks: () => toAsyncIterable([[entry]]), readAdjacentBlocks: () => toAsyncIterable([]) },
  });
const listFiles = (): readonly string[] =>
  globSync(['*.json', '{spans,filters}/*/*/*', '{state,fences}/*'], { cwd: location }).toSorted();
const takeOver = (): Promise<void> => control.fence({ cluster: successor, from: previous, epochs: [] });

beforeEach(async () => {
  rmSync(location, { recursive: true, force: true });
  claim = { cluster: previous, isNew: true, newestFileName: null, epochs: [epoch] };
  file = (await write(4))[0] as ArchivedFile;
  claim = { ...claim, isNew: false, newestFileName: file.name };
});

test('a marker that names a fenced cluster does not confirm its ownership', async () => {
  const previousMarker = readFileSync(marker);
  await takeOver();
  expect(await control.readOwner({})).toMatchObject({ cluster: successor });
  writeFileSync(marker, previousMarker);
  await expect(control.readOwner({})).rejects.toThrow('take over');
});

describe('a fenced cluster changes nothing', () => {
  const changes: Record<string, () => Promise<unknown>> = {
    write: () => write(10),
    purge: () =>
      worker.purge({ file, deletedTraces: [{ traceIds: Buffer.from(traceIds[0], 'hex') }], cleanTo: asIndex(20) }),
    sweep: () =>
      worker.sweep({ epoch, archivedThrough: asIndex(99), latestEntryIndex: asIndex(99), liveNames: new Set() }),
    copyTraces: () =>
      worker.copyTraces(
        file,
        traceIds.map((traceId) => ({ traceId })),
      ),
    remove: () => worker.remove([file], null),
    removeRanges: () => worker.removeRanges([{ epoch, first: file.first, last: file.last }]),
    rename: () => control.rename({ from: file.name, to: toAdoptedName(file.name) }),
    publish: () => control.publish({ epoch, state: { kind: 'holds', holds: [], asOf } }),
  };

  test.each(Object.entries(changes))('%s', async (_, change) => {
    await takeOver();
    const before = listFiles();
    await expect(change()).rejects.toThrow('has taken over');
    expect(listFiles()).toEqual(before);
  });
});

describe('a missing marker', () => {
  test('is recreated if the newest file exists', async () => {
    const before = readFileSync(marker, 'utf8');
    rmSync(marker);
    await worker.remove([file], null);
    expect(readFileSync(marker, 'utf8')).toBe(before);
  });

  const obstacles: Record<string, () => Promise<void> | void> = {
    'the newest file is missing': () => rmSync(join(location, toParquetKey(file.name))),
    'another cluster has taken over': takeOver,
    'another cluster has written a file': () =>
      cpSync(
        join(location, toParquetKey(file.name)),
        join(location, toParquetKey(file.name.replace(epoch, getClusterEpoch(successor)))),
      ),
  };
  test.each(Object.entries(obstacles))('is not recreated if %s', async (_, prepare) => {
    await prepare();
    rmSync(marker);
    await expect(write(10)).rejects.toThrow(location);
    expect(listFiles()).not.toContain('quorate-archive.json');
  });
});

test('fencing is idempotent and can be reversed, but fails if the owner has changed since the request', async () => {
  await takeOver();
  await takeOver();
  await control.fence({ cluster: previous, from: successor, epochs: [] });
  await expect(control.fence({ cluster: 'c.1.other', from: successor, epochs: [] })).rejects.toThrow(
    'after the take-over was requested',
  );
  expect(await write(10)).toHaveLength(1);
});

test('derives the record of a file from its bytes, even after a rename', async () => {
  const name = toAdoptedName(file.name);
  await control.rename({ from: file.name, to: name });
  expect((await control.survey({ epoch })).names).toEqual([name]);
  const { latestNanos, ...contents } = await control.inspect({ name });
  expect(contents.tree).toBeDefined();
  expect(file).toMatchObject(contents);
  // The timestamp column has microseconds, so the derived end of the time range is rounded up.
  expect(BigInt(latestNanos) - BigInt(file.latestNanos)).toBe(999n);
});

test('published state replaces the previous state, and corrupt state is reported', async () => {
  const holds = [{ traceId: traceIds[0], ticket: 'case 12', sinceMs: 1, by: 'ada' }];
  await control.publish({ epoch, state: { kind: 'holds', holds: [], asOf } });
  await control.publish({ epoch, state: { kind: 'holds', holds, asOf } });
  await control.publish({ epoch, state: { kind: 'files', files: [file] } });
  const survey = (): ReturnType<typeof control.survey> => control.survey({ epoch: getClusterEpoch(successor) });
  expect((await survey()).publishedStates).toEqual([
    { kind: 'files', files: [file] },
    { kind: 'holds', holds, asOf },
  ]);
  const [name = ''] = globSync('state/*-holds-*', { cwd: location });
  writeFileSync(join(location, name), '[]');
  expect(await survey()).toMatchObject({ publishedStates: [{ kind: 'files' }], unreadableStateFiles: [{ name }] });
});
