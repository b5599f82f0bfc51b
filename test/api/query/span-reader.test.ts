/** Answers that hold all spans of a trace: each span once, and only some large traces at a time. */
import { expect, test } from 'vitest';
import { SpanReaderFactory } from '../../../src/api/query/span-reader.ts';
import { FullTraceReader } from '../../../src/api/query/full-trace-reader.ts';
import { decodeJsonExport } from '../../../src/otlp/json/json-decode.ts';
import { runSync } from '../../../src/platform/executor.ts';
import { asIndex } from '../../../src/raft/types.ts';
import type { TraceReads } from '../../../src/service/trace-store.ts';
import { ConversationGenerator } from '../../support/agents/conversation-generator.ts';
import { ManualClock } from '../../support/manual-clock.ts';
import { SeededRandom } from '../../support/seeded-random.ts';

const clock = new ManualClock();
const readers = new SpanReaderFactory({ clock, executor: { run: async (job) => runSync(job) } });

/** A trace with one of these turns on each page. */
async function traceOf(pages: readonly Uint8Array[]): Promise<FullTraceReader> {
  const reads: Pick<TraceReads, 'read'> = {
    async read(_id, _asked, { after = null } = {}) {
      const at = after?.index ?? 0;
      return {
        ...{ trace: Uint8Array.from(pages[at] ?? []), base: asIndex(0), expired: false, release: () => undefined },
        next: at + 1 < pages.length ? { origin: null, index: asIndex(at + 1) } : null,
        ...{ mode: 'cp', consistency: 'linearizable', applied: asIndex(1), undrainedMembers: [] },
      };
    },
  };
  return (await FullTraceReader.open(reads, '00', null)) as FullTraceReader;
}

const turnsOf = (document?: string): Uint8Array[] =>
  new ConversationGenerator('semconv', new SeededRandom(1), {
    startMs: 1_798_000_000_000,
    ...(document === undefined ? {} : { document }),
  })
    .all()
    .map(({ body }) => decodeJsonExport(Buffer.from(JSON.stringify(body))).request);

test('a span that is on two pages counts once', async () => {
  const [first = new Uint8Array(0), second = new Uint8Array(0)] = turnsOf();
  const once = await readers.open().read(await traceOf([first, second]));
  const twice = await readers.open().read(await traceOf([first, second, first]));
  expect(twice.spans.map(({ spanId }) => spanId)).toEqual(once.spans.map(({ spanId }) => spanId));
  expect(twice.isTruncated).toBe(false);
});

test('a third answer with a large trace waits, and one with a small trace does not', async () => {
  const [large = new Uint8Array(0), , , small = new Uint8Array(0)] = turnsOf('x'.repeat(600_000));
  const [one, other, third] = [readers.open(), readers.open(), readers.open()];
  await one.read(await traceOf([large]));
  await other.read(await traceOf([large]));
  let isRead = false;
  const reading = third.read(await traceOf([large])).then(() => (isRead = true));
  expect((await readers.open().read(await traceOf([small]))).spans).not.toEqual([]);
  expect(isRead).toBe(false);
  one.release();
  await reading;
  other.release();
  third.release();
});
