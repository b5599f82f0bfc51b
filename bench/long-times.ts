/**
 * Measures statistics of a week at 5,000 spans a second: three billion spans. Nobody can wait until a bench has stored so many, so the
 * windows are made here, with the rows of a shop with 20 services. Prints CPU time, because it hardly depends on other work.
 *
 *   node bench/long-times.ts
 */
import { realCodec } from '../src/platform/real/codec.ts';
import { openRealExecutor } from '../src/platform/real/executor.ts';
import { asIndex } from '../src/raft/types.ts';
import { countCalls } from '../src/query/aggregate/count-calls.ts';
import { groupedSpans } from '../src/query/aggregate/grouped-spans.ts';
import { parseQuery } from '../src/query/language/parse-query.ts';
import type { ReadableHour, ReadableWindow } from '../src/query/scan/readable-window.ts';
import { spansOverTime } from '../src/query/aggregate/spans-over-time.ts';
import { byOperation, byService } from '../src/query/aggregate/statistics.ts';
import { usualSteps } from '../src/query/scan/time-steps.ts';
import { noTime } from '../src/store/blocks/block-summary.ts';
import { RowSums } from '../src/store/index/row-sums.ts';
import { WindowRows } from '../src/store/index/window-rows.ts';
import { ByteWriter, VarintReader } from '../src/store/varint.ts';

const hours = 7 * 24;
const windowsPerHour = 225;
const [services, operations] = [20, 25];
/** A window has the spans of 16 seconds, so they have fewer different durations. */
const buckets = { hours: 40, windows: 15 };
const [minuteMs, hourMs] = [60_000, 3_600_000];
const firstMs = Math.floor(1_750_000_000_000 / hourMs) * hourMs;

/** As they are on disk: a row for each operation of each service. */
function recordOf(startMs: number, bucketsPerRow: number): Uint8Array {
  const writer = new ByteWriter();
  const names = Array.from({ length: Math.max(services, operations) }, (_, at) => `name number ${at}`);
  writer.texts(['', ...names]);
  const series = services * operations;
  const each = (value: (at: number) => number): Uint32Array =>
    Uint32Array.from({ length: series }, (_, at) => value(at));
  const ofSeries = (value: (at: number) => number): Uint32Array => Uint32Array.of(0, ...each(value));
  const places = Uint32Array.from({ length: services }, (_, at) => at + 1);
  const sums = new RowSums();
  sums.add({
    texts: new VarintReader(writer.bytes).textColumn(),
    columns: {
      placeService: places,
      placeVersion: places.map(() => 0),
      place: ofSeries((at) => Math.floor(at / operations)),
      operation: ofSeries((at) => (at % operations) + 1),
      address: ofSeries(() => 0),
      // Spans of kind server.
      bits: Uint8Array.from({ length: series + 1 }, () => 2),
      series: each((at) => at + 1),
      minute: each(() => startMs / minuteMs),
      longestUs: new Float64Array(series).fill(1e6),
      bucketsEnd: each((at) => (at + 1) * bucketsPerRow),
      bucket: Uint16Array.from({ length: series * bucketsPerRow }, (_, at) => 300 + (at % bucketsPerRow)),
      counts: new Uint32Array(series * bucketsPerRow).fill(900),
    },
  });
  return sums.note()().encode(realCodec);
}

let read = { hours: 0, windows: 0 };
async function rowsOf(record: Uint8Array, of: 'hours' | 'windows'): Promise<WindowRows> {
  read[of] += 1;
  return WindowRows.decode(record, realCodec);
}

const windows: ReadableWindow[] = [];
for (let at = 0; at < hours; at += 1) {
  const startMs = firstMs + at * hourMs;
  const [ofHour, ofWindow] = [recordOf(startMs, buckets.hours), recordOf(startMs, buckets.windows)];
  const isOver = at < hours - 1;
  const hour: ReadableHour = { sum: {}, rows: () => rowsOf(ofHour, 'hours') };
  for (let number = 0; number < windowsPerHour; number += 1) {
    const index = asIndex(windows.length + 1);
    windows.push({
      ...{ log: '', first: index, last: index, bytes: 1e6, timeMs: startMs, repeated: [] },
      hour: isOver ? hour : null,
      times: { near: { min: startMs, max: startMs + hourMs - 1 }, far: noTime },
      rows: () => rowsOf(ofWindow, 'windows'),
      summary: async () => null,
      filterShard: async () => null,
      read: async () => null,
    });
  }
}
windows.reverse();

const platform = { codec: realCodec, executor: openRealExecutor(), clock: { monotonicMs: () => performance.now() } };
/** As clients ask: the time begins and ends anywhere, and nobody says how long a step is. */
const fromNs = BigInt(firstMs + 1_234_567) * 1_000_000n + 89n;
const steps = usualSteps({ fromNs, toNs: fromNs + BigInt((hours - 1) * hourMs) * 1_000_000n });

async function measure(what: string, ask: () => Promise<unknown>): Promise<void> {
  for (const round of ['first', 'again']) {
    read = { hours: 0, windows: 0 };
    const before = process.cpuUsage();
    await ask();
    const { user, system } = process.cpuUsage(before);
    const { heapUsed, external } = process.memoryUsage();
    process.stdout.write(
      `${what}, ${round}: ${Math.round((user + system) / 1_000)} ms of CPU time, ${read.hours} hours and ${read.windows} windows read, ${Math.round((heapUsed + external) / 2 ** 20)} MiB\n`,
    );
  }
}

await measure('services of 7 days', () => countCalls(steps, byService, windows, platform));
await measure('one service by operation', () => countCalls(steps, byOperation('name number 3'), windows, platform));
await measure('groups by service', () =>
  groupedSpans(parseQuery('').traces, { key: { field: 'service' }, steps, limit: 100 }, windows, platform),
);
await measure('chart of 7 days', () =>
  spansOverTime(parseQuery('service:"name number 3"').traces, steps, windows, platform),
);
