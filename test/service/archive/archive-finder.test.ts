/** An archive search must return the same traces in the same order as a full scan, wherever its pages end. */
import * as fc from 'fast-check';
import { expect, test } from 'vitest';
import { mergeTraceSync } from '../../../src/otlp/trace-merge.ts';
import { search, type SearchPosition } from '../../../src/query/search/search.ts';
import { createArchiveFinder } from '../../../src/service/archive/archive-finder.ts';
import { FakeArchive, type FileRange } from '../../archive/fake-archive.ts';
import { naiveSearch, getSpanService } from '../../query/naive-search.ts';
import { RandomLog } from '../../query/random-log.ts';
import { generateTraceCondition } from '../../query/random-query.ts';
import { SimulatedMachine } from '../../store/simulated-machine.ts';
import { isDeep } from '../../support/depth.ts';
import { SeededRandom } from '../../support/seeded-random.ts';
import { createReadView } from '../../../src/query/read-view.ts';
import { Visibility } from '../../../src/query/visibility.ts';

const allTime = { fromNs: 0n, toNs: (1n << 64n) - 1n };

function splitIntoFiles(log: RandomLog, random: SeededRandom): FileRange[] {
  const files: FileRange[] = [];
  for (let first = 1; first <= log.entries.length;) {
    const last = Math.min(log.entries.length, first + random.below(6));
    const [firstMs, lastMs] = [first, last].map((index) => log.entries[index - 1]?.timeMs ?? 0) as [number, number];
    files.push({ first, last, firstMs, lastMs, messages: log.getStoredSpans(first - 1, last) });
    first = last + 1;
  }
  return files;
}

test('returns the same traces in the same order as a full scan, across pages', async () => {
  let totalMatches = 0;
  await fc.assert(
    fc.property(fc.nat(), async (seed) => {
      const random = new SeededRandom(seed);
      const log = new RandomLog(random, { entryCount: 2 + random.below(20), includesEdgeCases: random.below(2) === 0 });
      const archive = new FakeArchive(splitIntoFiles(log, random));
      const stored = log.getTraces(0, log.entries.length);
      if (stored.length === 0) return;
      const machine = new SimulatedMachine(random.uint32());
      const { codec, executor } = machine.platform;
      for (let query = 0; query < 5; query += 1) {
        const services = random.below(3) === 0 ? new Set([getSpanService(random.pick(stored.flat()))]) : null;
        const traces = generateTraceCondition(random, random.pick(stored), 2);
        const visible = stored.map((trace) =>
          trace.filter((span) => Visibility.forServices(services).allowsService(getSpanService(span), undefined)),
        );
        const expected = naiveSearch(visible.flat(), { traces });
        const finder = createArchiveFinder(
          { files: archive.archivedFiles, tenants: null, reader: archive, skipped: new Map() },
          new AbortController().signal,
          1 + random.below(8),
        );
        const read = async (id: Uint8Array): Promise<Uint8Array[]> => [
          mergeTraceSync(log.getStoredSpans(0, log.entries.length), id),
        ];
        const actual: { readonly traceId: string; readonly rank: bigint }[] = [];
        let after: SearchPosition | null = null;
        do {
          const results = search(
            { traces, time: allTime, limit: 1 + random.below(9), after },
            createReadView({
              codec,
              executor,
              visibility: Visibility.forServices(services),
              logs: [],
              deadlineMs: random.pick([1, 30, Infinity]),
              clock: { monotonicMs: () => random.below(60) },
              remote: { finders: [finder], read },
            }),
          );
          let step = await machine.wait(results.next());
          for (; step.done !== true; step = await machine.wait(results.next()))
            actual.push({ traceId: step.value.traceId, rank: step.value.rankNs });
          after = step.value.next;
        } while (after !== null);
        expect(actual).toEqual(expected);
        totalMatches += actual.length;
      }
    }),
    { numRuns: isDeep ? 500 : 8 },
  );
  expect(totalMatches).toBeGreaterThan(0);
});
