/**
 * Runs every target on its corpus and on random inputs from a fixed and a fresh seed. There must be no findings, and
 * the corpus must cover every known difference between Quorate's decoder and protobufjs (see targets/wire.ts).
 */
import { describe, expect, test } from 'vitest';
import { isDeep } from '../support/depth.ts';
import { testSeed } from '../support/seeded-random.ts';
import { Campaign } from './campaign.ts';
import { loadCorpus } from './corpus.ts';
import type { Target } from './target.ts';
import { framesTarget } from './targets/frames.ts';
import { jsonTarget } from './targets/json.ts';
import { logsTarget } from './targets/logs.ts';
import { mergeTarget } from './targets/merge.ts';
import { knownDifferences, wireTarget } from './targets/wire.ts';

const targets: readonly Target[] = [wireTarget, jsonTarget, mergeTarget, framesTarget, logsTarget];
const generatedInputs = isDeep ? 100_000 : 2_000;

function createCampaign(target: Target, corpus: readonly Uint8Array[], seed = 1): Campaign {
  return new Campaign(target, { seed, corpus, maxFindings: 1 });
}

describe.each(targets)('$name', (target) => {
  const files = loadCorpus(target.name);

  test.each(files)('$name', ({ input }) => {
    // Every target must accept or cleanly reject the input, even if it was written for another target.
    for (const anyTarget of targets) {
      const campaign = createCampaign(anyTarget, []);
      campaign.checkInput(input);
      expect(campaign.findings, anyTarget.name).toEqual([]);
    }
  });

  // The test title is the command that reproduces a failure.
  const replayCommand = `make fuzz TARGET=${target.name} INPUTS=${generatedInputs} SEED=%i`;
  test.each([...new Set([1, testSeed])])(replayCommand, (seed) => {
    const corpus = files.map(({ input }) => input);
    const campaign = createCampaign(target, corpus, seed);
    campaign.run(generatedInputs);
    expect(campaign.findings).toEqual([]);
    expect(campaign.outcomes.get('accepted')).toBeGreaterThan(generatedInputs / 10);
    expect(campaign.outcomes.get('rejected')).toBeGreaterThan(generatedInputs / 10);
  });

  test('produces the same results from the same seed', () => {
    const run = (): unknown => {
      const campaign = createCampaign(target, []);
      campaign.run(500);
      return [campaign.poolSize, [...campaign.outcomes]];
    };
    expect(run()).toEqual(run());
  });
});

test('covers every known difference with a corpus file', () => {
  const campaign = createCampaign(wireTarget, []);
  for (const { input } of loadCorpus('wire')) campaign.checkInput(input);
  expect([...campaign.outcomes.keys()].sort()).toEqual(['accepted', 'rejected', ...knownDifferences].sort());
});
