/**
 * The SQL generated from search conditions selects every span that a naive scan matches, on files in the archive's
 * format.
 */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { runDuckDbQuery } from '../../src/archive/process/duckdb.ts';
import { writeParquetFile } from '../../src/archive/process/parquet/file-writer.ts';
import { readSpanBatches } from '../../src/archive/process/parquet/row-groups.ts';
import { buildSpanSql } from '../../src/archive/span-sql.ts';
import type { SpanCondition } from '../../src/query/language/query.ts';
import type { TimeRangeNs } from '../../src/query/time/time-range.ts';
import { matchesSpanCondition, type NaiveSpan } from '../query/naive-search.ts';
import { RandomLog } from '../query/random-log.ts';
import { generateSpanCondition } from '../query/random-query.ts';
import { simCodec } from '../sim/platform/codec.ts';
import { SeededRandom } from '../support/seeded-random.ts';
import { installDuckDbCli } from './duckdb.ts';

const seeds = 4;
const queries = 100;
/** DuckDB holds up to 3 MB per query until the entire batch completes, and an archive search is limited to 150 MB. */
const queriesPerBatch = 20;
const getStartNs = ({ startTimeUnixNano = '0' }: NaiveSpan): bigint => BigInt(startTimeUnixNano);

interface Query {
  readonly condition: SpanCondition;
  readonly time: TimeRangeNs;
}

function generateQuery(random: SeededRandom, spans: readonly NaiveSpan[]): Query {
  const pickTimeNs = (): bigint => getStartNs(random.pick(spans)) + BigInt(random.below(2));
  const bounds = [random.below(3) === 0 ? pickTimeNs() : 0n, random.below(3) === 0 ? pickTimeNs() : (1n << 64n) - 1n];
  const [fromNs = 0n, toNs = 0n] = bounds.toSorted((a, b) => (a < b ? -1 : 1));
  return { condition: generateSpanCondition(random, random.pick(spans), 2), time: { fromNs, toNs } };
}

test.for(['bundled', 'installed'])(
  'in the %s DuckDB, the SQL selects every matching trace and excludes many others',
  async (build, { skip }) => {
    const executablePath = build === 'bundled' ? null : await installDuckDbCli(skip);
    const directory = mkdtempSync(join(tmpdir(), 'quorate-span-sql-'));
    const count = { expected: 0, selected: 0, stored: 0 };
    try {
      for (let seed = 0; seed < seeds; seed += 1) {
        const random = new SeededRandom(seed);
        const log = new RandomLog(random, { entryCount: 20, includesEdgeCases: seed % 2 === 0 });
        const file = join(directory, `${seed}.parquet`);
        const blocks = async function* (): AsyncGenerator<Uint8Array> {
          for (const { kind, payload } of log.entries) if (kind === 'block') yield payload;
        };
        expect(
          await writeParquetFile(file, readSpanBatches(blocks(), { codec: simCodec, includesTrace: null }), {
            maxGroupSpans: 64,
          }),
        ).not.toBeNull();
        const traces = log.getTraces(0, log.entries.length);
        const generated = Array.from({ length: queries }, () => generateQuery(random, traces.flat()));
        const statements = generated.map(
          ({ condition, time }, query) =>
            `SELECT DISTINCT ${query} AS query, TraceId FROM '${file}' WHERE ${buildSpanSql(condition, time)}`,
        );
        const signal = AbortSignal.timeout(60_000);
        const candidates = new Set<string>();
        for (let from = 0; from < queries; from += queriesPerBatch) {
          const sql = statements.slice(from, from + queriesPerBatch).join(' UNION ALL ');
          for (const [query, traceId] of await runDuckDbQuery({ executablePath, sql, directory, signal }))
            candidates.add(`${query} ${traceId}`);
        }
        for (const [query, { condition, time }] of generated.entries()) {
          const matches = (span: NaiveSpan): boolean =>
            getStartNs(span) >= time.fromNs && getStartNs(span) <= time.toNs && matchesSpanCondition(span, condition);
          const expected = traces.filter((trace) => trace.some(matches)).map(([span]) => `${query} ${span?.traceId}`);
          expect(
            expected.filter((key) => !candidates.has(key)),
            buildSpanSql(condition, time),
          ).toEqual([]);
          count.expected += expected.length;
        }
        count.selected += candidates.size;
        count.stored += queries * traces.length;
      }
    } finally {
      rmSync(directory, { recursive: true, force: true });
    }
    // The SQL must exclude more than half of the traces that do not match.
    expect(count.selected, JSON.stringify(count)).toBeLessThan(count.expected + (count.stored - count.expected) / 2);
    expect(count.expected).toBeGreaterThan(0);
  },
);
