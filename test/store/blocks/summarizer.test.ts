/** A summary is the same regardless of which component computes it (invariant Q2). */
import { expect, test } from 'vitest';
import { BlockReader } from '../../../src/store/blocks/block-reader.ts';
import { encodeSummary } from '../../../src/store/blocks/block-summary.ts';
import { Summarizer } from '../../../src/store/blocks/summarizer.ts';
import { RandomLog } from '../../query/random-log.ts';
import { simCodec } from '../../sim/platform/codec.ts';
import { SeededRandom } from '../../support/seeded-random.ts';

test('the builder and the index compute identical summaries', () => {
  const summarizer = new Summarizer();
  const { entries } = new RandomLog(new SeededRandom(1), { entryCount: 80, includesEdgeCases: true });
  let compared = 0;
  const formats = new Set<number>();
  for (const { kind, payload, timeMs } of entries) {
    if (kind !== 'block') continue;
    const reader = new BlockReader(payload, simCodec);
    if (!reader.hasSummary) continue;
    const stored = reader.getSummary(summarizer, timeMs);
    formats.add(stored.format);
    const job = reader.summarizeIncrementally(summarizer, timeMs, stored.format);
    let step = job.next();
    while (step.done !== true) step = job.next();
    expect(encodeSummary(step.value, simCodec)).toEqual(encodeSummary(stored, simCodec));
    compared += 1;
  }
  expect(compared).toBeGreaterThan(20);
  expect(formats.size).toBe(2);
});
