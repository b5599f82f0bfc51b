/** Reads packed blocks through sources that record how they are used, and that can change during a read. */
import { expect, test } from 'vitest';
import { runSync } from '../../../src/platform/executor.ts';
import { realCodec } from '../../../src/platform/real/codec.ts';
import { everySpan } from '../../../src/query/language/query.ts';
import type { LogBlockSource, ReadView, ViewWindow } from '../../../src/query/read-view.ts';
import { OpenBlockCache } from '../../../src/query/spans/block-cache.ts';
import { type CandidateBlock, scanConcurrency } from '../../../src/query/scan/candidate-blocks.ts';
import { SpanScan } from '../../../src/query/scan/span-scan.ts';
import { readTraceSpans } from '../../../src/query/spans/trace-spans.ts';
import { allTime } from '../../../src/query/time/time-range.ts';
import { SpanFields } from '../../../src/otlp/span-fields.ts';
import { Pack } from '../../../src/store/packs/pack.ts';
import { encodeTestExport, makeTraceId } from '../../store/export-fixtures.ts';
import { LogBuilder, packEntries } from '../../store/packs/pack-fixtures.ts';
import { createTestView } from '../stored-windows.ts';
import { SegmentCache } from '../../../src/store/segments/segment-cache.ts';

/** Returns a log with one block per name. Each block has a single span with that name, and all belong to trace 1. */
function createLog(names: readonly string[]): LogBuilder {
  const log = new LogBuilder();
  for (const text of names)
    log.appendBlock([encodeTestExport([{ trace: 1, resource: 'r', scope: 's', text, startNs: 1, endNs: 2 }])]);
  return log;
}

const readName = (bytes: Buffer, { nameOffset, nameLength }: SpanFields): string =>
  bytes.toString('utf8', nameOffset, nameOffset + nameLength);

test('reading a trace that has spans in many packs keeps only a few of them open', async () => {
  const names = Array.from({ length: 50 }, (_, number) => `span ${100 + number}`);
  const { entries } = createLog(names);
  const unreadPacks = new Set<Pack>();
  let maxUnreadPacks = 0;
  class TrackedPack extends Pack {
    override findRows(...args: Parameters<Pack['findRows']>): number[] {
      unreadPacks.delete(this);
      return super.findRows(...args);
    }
  }
  const source: LogBlockSource = {
    log: '',
    read: async () => null,
    packs: {
      find: (index) => ({ first: index, last: index }),
      readWithDeleted: async () => null,
      open: async (index) => {
        const pack = new TrackedPack(packEntries(entries.filter((entry) => entry.index === index)), realCodec);
        maxUnreadPacks = Math.max(maxUnreadPacks, unreadPacks.add(pack).size);
        return pack;
      },
    },
  };
  const view: ReadView = {
    ...createTestView([]),
    findBlocks: async () => entries.map(({ index }) => ({ source, index })),
  };
  const spans = runSync(await readTraceSpans(view, makeTraceId(1), new OpenBlockCache(realCodec)));
  const fields = new SpanFields();
  const foundNames = spans.map(({ bytes, start, end }) => {
    fields.read(bytes, start, end);
    return readName(bytes, fields);
  });
  expect(foundNames.toSorted()).toEqual(names);
  expect(maxUnreadPacks).toBeLessThanOrEqual(scanConcurrency);
});

test('a scan does not read a local block from a pack of the Raft log that appears during the scan', async () => {
  const [raftEntries, localEntries] = [createLog(['raft']).entries, createLog(['local']).entries];
  const pack = new Pack(packEntries(raftEntries), realCodec);
  let isPacked = false;
  const toBlock = (source: LogBlockSource): CandidateBlock => ({
    window: { ...source, segments: new SegmentCache(0) } as ViewWindow,
    index: pack.first,
    boundNs: 1n,
  });
  const open = async (): Promise<Pack | null> => (isPacked ? pack : null);
  const packs = { find: () => (isPacked ? pack : null), open, readWithDeleted: async () => packEntries(raftEntries) };
  const raftBlock = toBlock({ log: '', read: async () => raftEntries[0] ?? null, packs });
  const localBlock = toBlock({ log: 'local', read: async () => localEntries[0] ?? null });
  const blocks = [localBlock, raftBlock, localBlock];
  const names: string[] = [];
  await new SpanScan(createTestView([]), everySpan, allTime).visit(blocks, (_, bytes, fields) => {
    names.push(readName(bytes, fields));
    isPacked = true;
  });
  expect(names).toEqual(['local', 'raft', 'local']);
});
