/** Reading all spans of a trace: each span appears once, and only a few large traces are held in memory at a time. */
import { expect, test } from 'vitest';
import { SpanReaderFactory } from '../../../src/api/query/span-reader.ts';
import { FullTraceReader } from '../../../src/api/query/full-trace-reader.ts';
import { decodeJsonExport } from '../../../src/otlp/json/json-decode.ts';
import { runSync } from '../../../src/platform/executor.ts';
import { asIndex } from '../../../src/raft/types.ts';
import type { TraceReadApi } from '../../../src/service/trace-store.ts';
import { ConversationGenerator } from '../../support/agents/conversation-generator.ts';
import { ManualClock } from '../../support/manual-clock.ts';
import { SeededRandom } from '../../support/seeded-random.ts';

const clock = new ManualClock();
const readers = new SpanReaderFactory({ clock, executor: { run: async (job) => runSync(job) } });

/** Opens a fake trace that consists of the given pages. */
async function openTrace(pages: readonly Uint8Array[]): Promise<FullTraceReader> {
  const reads: Pick<TraceReadApi, 'read' | 'executor'> = {
    executor: { run: async (job) => runSync(job) },
    async read(_id, _consistency, { after = null } = {}) {
      const pageIndex = after?.index ?? 0;
      return {
        ...{
          trace: Uint8Array.from(pages[pageIndex] ?? []),
          base: asIndex(0),
          release: () => undefined,
        },
        next: pageIndex + 1 < pages.length ? { origin: null, index: asIndex(pageIndex + 1) } : null,
        ...{ mode: 'cp', consistency: 'linearizable', applied: asIndex(1), gaps: [] },
      };
    },
  };
  return (await FullTraceReader.open(reads, '00', null)) as FullTraceReader;
}

const encodeTurns = (document?: string): Uint8Array[] =>
  new ConversationGenerator('semconv', new SeededRandom(1), {
    startMs: 1_798_000_000_000,
    ...(document === undefined ? {} : { document }),
  })
    .generateAllTurns()
    .map(({ body }) => decodeJsonExport(Buffer.from(JSON.stringify(body))).request);

test('returns a span that appears on two pages only once', async () => {
  const [first = new Uint8Array(0), second = new Uint8Array(0)] = encodeTurns();
  const once = await readers.open().read(await openTrace([first, second]));
  const twice = await readers.open().read(await openTrace([first, second, first]));
  expect(twice.spans.map(({ spanId }) => spanId)).toEqual(once.spans.map(({ spanId }) => spanId));
  expect(twice.isTruncated).toBe(false);
});

test('a third reader of a large trace waits, but a reader of a small trace does not', async () => {
  const [large = new Uint8Array(0), , , small = new Uint8Array(0)] = encodeTurns('x'.repeat(600_000));
  const [first, second, third] = [readers.open(), readers.open(), readers.open()];
  await first.read(await openTrace([large]));
  await second.read(await openTrace([large]));
  let isRead = false;
  const reading = third.read(await openTrace([large])).then(() => (isRead = true));
  expect((await readers.open().read(await openTrace([small]))).spans).not.toEqual([]);
  expect(isRead).toBe(false);
  first.release();
  await reading;
  second.release();
  third.release();
});
