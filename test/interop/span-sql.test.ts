/** SQL that a search makes of its conditions: it passes every span that a plain scan finds, in files as the archive has them. */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { askDuckDb } from '../../src/archive/process/duckdb.ts';
import { writeFile } from '../../src/archive/process/parquet/file-writer.ts';
import { spansOfBlocks } from '../../src/archive/process/parquet/row-groups.ts';
import { spanSql } from '../../src/archive/span-sql.ts';
import type { SpanCondition } from '../../src/query/language/query.ts';
import type { TimeRangeNs } from '../../src/query/time-range.ts';
import { naiveMatches, type NaiveSpan } from '../query/naive-search.ts';
import { RandomLog } from '../query/random-log.ts';
import { spanConditionOf } from '../query/random-query.ts';
import { simCodec } from '../sim/platform/codec.ts';
import { SeededRandom } from '../support/seeded-random.ts';
import { duckDb } from './duckdb.ts';

const seeds = 4;
const queries = 100;
/** DuckDB keeps up to 3 MB for each of them until the last one is answered, and a search of the archive has 150 MB. */
const queriesAtOnce = 20;
const startOf = ({ startTimeUnixNano = '0' }: NaiveSpan): bigint => BigInt(startTimeUnixNano);

interface Asked {
  readonly condition: SpanCondition;
  readonly time: TimeRangeNs;
}

function askedOf(random: SeededRandom, spans: readonly NaiveSpan[]): Asked {
  const some = (): bigint => startOf(random.pick(spans)) + BigInt(random.below(2));
  const ends = [random.below(3) === 0 ? some() : 0n, random.below(3) === 0 ? some() : (1n << 64n) - 1n];
  const [fromNs = 0n, toNs = 0n] = ends.toSorted((a, b) => (a < b ? -1 : 1));
  return { condition: spanConditionOf(random, random.pick(spans), 2), time: { fromNs, toNs } };
}

test.for(['bundled', 'installed'])(
  'in the %s DuckDB, SQL proposes every matching trace and omits many others',
  async (build, { skip }) => {
    const program = build === 'bundled' ? null : await duckDb(skip);
    const directory = mkdtempSync(join(tmpdir(), 'quorate-span-sql-'));
    const count = { expected: 0, proposed: 0, stored: 0 };
    try {
      for (let seed = 0; seed < seeds; seed += 1) {
        const random = new SeededRandom(seed);
        const log = new RandomLog(random, { entries: 20, isWild: seed % 2 === 0 });
        const file = join(directory, `${seed}.parquet`);
        const blocks = async function* (): AsyncGenerator<Uint8Array> {
          for (const { kind, payload } of log.entries) if (kind === 'block') yield payload;
        };
        expect(
          await writeFile(file, spansOfBlocks(blocks(), { codec: simCodec, takes: null }), { groupSpans: 64 }),
        ).not.toBeNull();
        const traces = log.traces(0, log.entries.length);
        const asked = Array.from({ length: queries }, () => askedOf(random, traces.flat()));
        const select = asked.map(
          ({ condition, time }, query) =>
            `SELECT DISTINCT ${query} AS query, TraceId FROM '${file}' WHERE ${spanSql(condition, time)}`,
        );
        const signal = AbortSignal.timeout(60_000);
        const found = new Set<string>();
        for (let from = 0; from < queries; from += queriesAtOnce) {
          const sql = select.slice(from, from + queriesAtOnce).join(' UNION ALL ');
          for (const [query, traceId] of await askDuckDb({ program, sql, directory, signal }))
            found.add(`${query} ${traceId}`);
        }
        for (const [query, { condition, time }] of asked.entries()) {
          const isMet = (span: NaiveSpan): boolean =>
            startOf(span) >= time.fromNs && startOf(span) <= time.toNs && naiveMatches(span, condition);
          const expected = traces.filter((trace) => trace.some(isMet)).map(([span]) => `${query} ${span?.traceId}`);
          expect(
            expected.filter((one) => !found.has(one)),
            spanSql(condition, time),
          ).toEqual([]);
          count.expected += expected.length;
        }
        count.proposed += found.size;
        count.stored += queries * traces.length;
      }
    } finally {
      rmSync(directory, { recursive: true, force: true });
    }
    // Most of what it proposes matches.
    expect(count.proposed, JSON.stringify(count)).toBeLessThan(count.expected + (count.stored - count.expected) / 2);
    expect(count.expected).toBeGreaterThan(0);
  },
);
