import { describe, expect, it } from 'vitest';
import type { Stage } from './jobs.ts';
import { assessRelevance, type Relevance } from './relevance.ts';
import { matchesJob, selectJobs, sumEstimates, type Candidate } from './selection.ts';

const budgetSeconds = 1_380;
const plants = 'test/sim/plant-rotation.test.ts';
const seeds = Array.from({ length: 200 }, (_, seed) => seed);

function createCandidates(isChanged: (id: string) => boolean): Candidate[] {
  const create = (id: string, stage: Stage, estimatedSeconds: number): Candidate => ({
    id,
    stage,
    isRequired: ['test', 'browser', plants].includes(id),
    estimatedSeconds,
    relevance: isChanged(id) ? 'direct' : 'none',
  });
  return [
    create('test', 'test', 300),
    create('browser', 'browser', 300),
    create('packages', 'packages', 200),
    create(plants, 'deep', 200),
    ...Array.from({ length: 5 }, (_, n) => create(`interop-${n}`, 'interop', 200)),
    ...Array.from({ length: 20 }, (_, n) => create(`deep-${n}`, 'deep', 40)),
  ];
}

const selectIds = (candidates: readonly Candidate[], seed: number): string[] =>
  selectJobs(candidates, seed, budgetSeconds).map(({ id }) => id);

describe('selectJobs', () => {
  it('stays within the budget and covers every kind of job when everything changed', () => {
    for (const seed of seeds) {
      const plan = selectJobs(
        createCandidates(() => true),
        seed,
        budgetSeconds,
      );
      const ids = plan.map(({ id }) => id);
      expect(sumEstimates(plan)).toBeLessThanOrEqual(budgetSeconds);
      expect(ids).toEqual([...new Set(ids)]);
      expect(ids).toContain(plants);
      expect(ids.some((id) => /^(interop|packages)/.test(id))).toBe(true);
      expect(ids.some((id) => id.startsWith('deep'))).toBe(true);
    }
  });

  it('selects the required jobs even if they exceed the budget', () => {
    const plan = selectJobs(
      createCandidates(() => true),
      1,
      0,
    );
    expect(plan.map(({ reason }) => reason)).toEqual(['required', 'required', 'required', 'rotation']);
  });

  it('selects changed deep tests with every seed', () => {
    const candidates = createCandidates((id) => id === 'deep-3' || id === 'deep-7');
    for (const seed of seeds) expect(selectIds(candidates, seed)).toEqual(expect.arrayContaining(['deep-3', 'deep-7']));
  });

  it('selects a changed integration job with every seed', () => {
    const candidates = createCandidates((id) => id === 'packages');
    for (const seed of seeds) expect(selectIds(candidates, seed)).toContain('packages');
  });

  it('selects every job for some seed, including one that exceeds the budget', () => {
    const oversized: Candidate = {
      id: 'oversized',
      stage: 'interop',
      isRequired: false,
      estimatedSeconds: 2_000,
      relevance: 'none',
    };
    const candidates = [...createCandidates((id) => id !== 'deep-0'), oversized];
    expect(new Set(seeds.flatMap((seed) => selectIds(candidates, seed))).size).toBe(candidates.length);
  });

  it('returns the same plan for the same seed', () => {
    const candidates = createCandidates(() => false);
    expect(selectIds(candidates, 7)).toEqual(selectIds(candidates, 7));
    expect(selectIds(candidates, 7)).not.toEqual(selectIds(candidates, 8));
  });
});

it.each([
  ['test', ['test']],
  ['required', ['test', 'browser', plants]],
  ['sim/plant', [plants]],
])('the pattern %s matches %j', (pattern, ids) => {
  const matches = createCandidates(() => false).filter((job) => matchesJob(job, pattern));
  expect(matches.map(({ id }) => id)).toEqual(ids);
});

it.each<[string, Stage, string, Relevance]>([
  ['test', 'test', 'README.md', 'none'],
  ['packages', 'packages', 'packaging/deb.sh', 'direct'],
  ['packages', 'packages', 'src/raft/raft.ts', 'none'],
  ['containers', 'containers', 'Dockerfile', 'direct'],
  [plants, 'deep', 'test/sim/nemesis.ts', 'direct'],
  [plants, 'deep', 'docs/protocol.md', 'none'],
  ['test/interop/jaeger.test.ts', 'interop', 'test/interop/install.ts', 'direct'],
  ['test/interop/jaeger.test.ts', 'interop', 'src/api/jaeger/routes.ts', 'module'],
  ['test/interop/jaeger.test.ts', 'interop', 'src/api/zipkin/routes.ts', 'none'],
  ['test/system/archive.test.ts', 'deep', 'test/system/archive.test.ts', 'direct'],
  ['test/system/archive.test.ts', 'deep', 'src/archive/archiver.ts', 'module'],
])('rates %s (%s) after a change to %s as %s', (id, stage, path, relevance) => {
  expect(assessRelevance({ id, stage }, [path])).toBe(relevance);
});
