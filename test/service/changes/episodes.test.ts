/** Tests finding the episodes of a change in exact per-minute counts: when each began, and whether it has ended. */
import { expect, test } from 'vitest';
import type { ChangeKind } from '../../../src/service/changes/change-detection.ts';
import {
  type EpisodeRequest,
  findEpisodes,
  getReportedRange,
  isSharedByOtherValues,
  RatioSeries,
} from '../../../src/service/changes/episodes.ts';

/**
 * Consecutive minutes with the same counts: failed or slow calls among all calls or, for the kind `calls`, calls and
 * requests.
 */
type Phase = readonly [minutes: number, affected: number, total: number];

function toSeries(phases: readonly Phase[]): RatioSeries {
  const column = (index: 1 | 2): number[] => phases.flatMap((phase) => Array<number>(phase[0]).fill(phase[index]));
  return new RatioSeries(column(1), column(2));
}

/**
 * Describes each episode as `start-end`, or as `start-` if it has not ended. The detector suspects minutes 30 to 40.
 * `operationPhases` covers the whole operation if `phases` covers only one version.
 */
function find(kind: ChangeKind, phases: readonly Phase[], operationPhases?: readonly Phase[]): string[] {
  const series = toSeries(phases);
  const operationSeries = operationPhases === undefined ? series : toSeries(operationPhases);
  const suspected = { start: 30, end: 40 };
  const result = findEpisodes({ kind, series, operationSeries, suspected, canBeReplaced: series !== operationSeries });
  return (result?.episodes ?? []).map(({ start, end, endRange }) => `${start}-${endRange === null ? '' : end}`);
}

const healthy = (minutes: number): Phase => [minutes, 0, 30];
const failing = (minutes: number): Phase => [minutes, 18, 30];
const silent = (minutes: number): Phase => [minutes, 0, 0];

test.each<[string, readonly Phase[], readonly string[]]>([
  ['never happened', [[60, 3, 30]], []],
  [
    'is too small to matter',
    [
      [30, 100, 10_000],
      [30, 200, 10_000],
    ],
    [],
  ],
  ['is an improvement', [failing(30), healthy(30)], []],
  ['has no baseline', [silent(30), failing(10), healthy(20)], []],
  ['continues past the suspected end', [healthy(30), failing(30)], ['30-']],
  ['began later than suspected', [healthy(36), failing(24)], ['36-']],
  ['began mildly', [healthy(20), [10, 3, 30], failing(30)], ['20-']],
  ['has ended', [healthy(30), failing(10), healthy(20)], ['30-40']],
  ['ended before the suspected minutes', [healthy(10), failing(15), healthy(9)], ['10-25']],
  ['has only just stopped', [healthy(30), failing(10), healthy(2)], ['30-']],
  ['has eased but continues', [healthy(30), failing(10), [20, 3, 30]], ['30-']],
  ['is followed by too few calls to tell', [healthy(30), failing(10), [5, 0, 1]], ['30-']],
  ['is followed by no traffic', [healthy(30), failing(10), silent(20)], ['30-']],
  ['has returned', [healthy(30), failing(10), healthy(15), failing(5)], ['30-40', '55-']],
  ['follows an earlier incident', [healthy(5), failing(5), healthy(20), failing(30)], ['30-']],
])('finds the episodes, if any, of a rise in errors that %s', (_, phases, episodes) => {
  expect(find('failed', phases)).toEqual(episodes);
});

test.each<[string, readonly Phase[], readonly string[]]>([
  ['never happened', [[60, 1_950, 30]], []],
  [
    'is tenfold',
    [
      [30, 60, 30],
      [15, 600, 30],
    ],
    ['30-'],
  ],
  [
    'has ended',
    [
      [30, 60, 30],
      [10, 600, 30],
      [10, 60, 30],
    ],
    ['30-40'],
  ],
  [
    'ended before the suspected minutes',
    [
      [12, 35, 35],
      [12, 65, 35],
      [10, 35, 35],
    ],
    ['12-24'],
  ],
  [
    'is only more traffic',
    [
      [30, 60, 30],
      [15, 600, 300],
    ],
    [],
  ],
  [
    'is only missing request spans',
    [
      [30, 60, 30],
      [15, 60, 3],
    ],
    [],
  ],
])('finds the episodes, if any, of a rise in calls per request that %s', (_, phases, episodes) => {
  expect(find('calls', phases)).toEqual(episodes);
});

test('a slowdown ends although latency keeps drifting', () => {
  expect(
    find('slow', [
      [30, 5, 100],
      [10, 95, 100],
      [20, 17, 100],
    ]),
  ).toEqual(['30-40']);
});

test('a rollback ends a change, unless the other versions fail too', () => {
  const version = [silent(30), failing(10), silent(10)];
  expect(
    find('failed', version, [
      [30, 0, 60],
      [10, 18, 60],
      [10, 0, 60],
    ]),
  ).toEqual(['30-40']);
  expect(
    find('failed', version, [
      [30, 0, 60],
      [10, 18, 60],
      [10, 18, 60],
    ]),
  ).toEqual(['30-']);
});

function createRequest(series: RatioSeries, operationSeries = series): EpisodeRequest {
  return { kind: 'failed', series, operationSeries, suspected: { start: 30, end: 40 }, canBeReplaced: false };
}

test.each<[string, readonly Phase[], number]>([
  ['continue to fail', [failing(10)], 50],
  [
    'fail less often',
    [
      [10, 1, 30],
      [10, 2, 30],
    ],
    60,
  ],
  ['have been healthy only briefly', [[4, 0, 1]], 44],
  ['are healthy, but too few to prove a recovery', [[5, 0, 1]], 40],
  [
    'fail less often, and then are too few to tell',
    [
      [2, 1, 5],
      [6, 0, 1],
    ],
    42,
  ],
  ['have stopped', [silent(20)], 40],
])('limits the reported range of an unended change to the minutes that show it, if later calls %s', (_, later, end) => {
  const request = createRequest(toSeries([healthy(30), failing(10), ...later]));
  const episodes = findEpisodes(request)?.episodes ?? [];
  expect(episodes.map((episode) => ({ ...getReportedRange(request, episode), endRange: episode.endRange }))).toEqual([
    { start: 30, end, endRange: null },
  ]);
});

test.each([
  ['all tenants', 15, true],
  ['that tenant alone', 3, false],
])(
  "determines whether other tenants share a low-traffic tenant's failures, in an incident that affects %s",
  (_, failedCalls, isShared) => {
    const request = createRequest(
      toSeries([
        [30, 0, 2],
        [6, 3, 5],
        [15, 0, 1],
      ]),
      toSeries([
        [30, 0, 20],
        [6, failedCalls, 30],
        [15, 0, 30],
      ]),
    );
    const episodes = findEpisodes(request)?.episodes ?? [];
    expect(episodes.map((episode) => isSharedByOtherValues(request, episode))).toEqual([isShared]);
  },
);
