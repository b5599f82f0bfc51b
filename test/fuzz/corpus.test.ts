/** The corpus, a fixed stretch of random inputs and a fresh one, at every test run: no finding, and every known difference is met. */
import { describe, expect, test } from 'vitest';
import { isDeep } from '../support/depth.ts';
import { freshSeed } from '../support/seeded-random.ts';
import { Campaign } from './campaign.ts';
import { corpusOf } from './corpus.ts';
import type { Target } from './target.ts';
import { framesTarget } from './targets/frames.ts';
import { jsonTarget } from './targets/json.ts';
import { mergeTarget } from './targets/merge.ts';
import { knownDifferences, wireTarget } from './targets/wire.ts';

const targets: readonly Target[] = [wireTarget, jsonTarget, mergeTarget, framesTarget];
const generatedInputs = isDeep ? 100_000 : 2_000;

function campaignOf(target: Target, corpus: readonly Uint8Array[], seed = 1): Campaign {
  return new Campaign(target, { seed, corpus, kindsMax: 1 });
}

describe.each(targets)('$name', (target) => {
  const files = corpusOf(target.name);

  test.each(files)('$name', ({ input }) => {
    // Also what belongs to another target must not do worse than be refused.
    for (const each of targets) {
      const campaign = campaignOf(each, []);
      campaign.judge(input);
      expect(campaign.findings, each.name).toEqual([]);
    }
  });

  // A failure is named by the command that shows it again.
  const again = `make fuzz TARGET=${target.name} INPUTS=${generatedInputs} SEED=%i`;
  test.each([...new Set([1, freshSeed])])(again, (seed) => {
    const corpus = files.map(({ input }) => input);
    const campaign = campaignOf(target, corpus, seed);
    campaign.run(generatedInputs);
    expect(campaign.findings).toEqual([]);
    expect(campaign.outcomes.get('accepted')).toBeGreaterThan(generatedInputs / 10);
    expect(campaign.outcomes.get('refused')).toBeGreaterThan(generatedInputs / 10);
  });

  test('one seed is one run', () => {
    const run = (): unknown => {
      const campaign = campaignOf(target, []);
      campaign.run(500);
      return [campaign.poolSize, [...campaign.outcomes]];
    };
    expect(run()).toEqual(run());
  });
});

test('a file of the corpus shows each known difference', () => {
  const campaign = campaignOf(wireTarget, []);
  for (const { input } of corpusOf('wire')) campaign.judge(input);
  expect([...campaign.outcomes.keys()].sort()).toEqual(['accepted', 'refused', ...knownDifferences].sort());
});
