/** Mutation testing of the fuzzer: each planted bug must produce a finding and exit code 1. */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, describe, expect, test } from 'vitest';
import { isDeep } from '../support/depth.ts';
import { type PlantedRun, runPlanted } from '../support/planted-process.ts';
import { type PlantedDecoderBug, plantedDecoderBugs } from './plants.ts';

const findingsDirectory = mkdtempSync(join(tmpdir(), 'quorate-fuzz-'));
afterAll(() => rmSync(findingsDirectory, { recursive: true, force: true }));

function fuzzWithBug(bug: PlantedDecoderBug): Promise<PlantedRun> {
  const { target, inputs } = bug;
  const options = { target, seed: '1', inputs: String(inputs), kinds: '1', findings: findingsDirectory };
  return runPlanted(
    bug,
    'test/fuzz/main.ts',
    Object.entries(options).flatMap(([name, value]) => [`--${name}`, value]),
  );
}

describe('finds planted bugs', () => {
  test.each(plantedDecoderBugs.filter(({ inputs }) => isDeep || inputs <= 5_000))('$name', async (bug) => {
    const { code, output } = await fuzzWithBug(bug);
    const kinds = Array.from(output.matchAll(/^finding in .*$/gm), ([line]) => line).join('\n');
    expect(code, output.slice(-2_000)).toBe(1);
    expect(kinds, output.slice(-2_000)).toMatch(bug.caughtBy);
  });
});
