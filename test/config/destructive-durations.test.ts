/** Wherever an age destroys data, `m` is rejected if it could mean months, and months and years are accepted. */
import { describe, expect, test } from 'vitest';
import { parseQueryRules } from '../../src/api/archive/query-rules-file.ts';
import { parseDeletionCondition } from '../../src/api/parameters/deletion-request.ts';
import { backupSettings } from '../../src/cli/commands/data/backup.ts';
import { initSettings } from '../../src/cli/commands/server/init-settings.ts';
import { deleteSettings } from '../../src/cli/commands/trace/trace-delete.ts';
import { dayMs, hourMs, minuteMs, nsPerMs } from '../../src/common/units.ts';
import { nodeSettings } from '../../src/config/node-flags.ts';
import { assertParsed } from '../../src/config/settings.ts';

const nowMs = Date.UTC(2027, 0, 1);
const config = {
  archive: { keep: [{ service: '*', days: 2 }] },
  retention: { ageMs: dayMs, bytes: null },
  redaction: null,
};

function parseFlagAgeMs(name: 'from' | 'to', age: string): number {
  const timeMs = Date.parse(assertParsed(deleteSettings[name].parse(age)));
  return Math.round((Date.now() - timeMs) / hourMs) * hourMs;
}

function parseBodyAgeMs(name: 'from' | 'to', age: string): number {
  const { time } = parseDeletionCondition({ where: 'error', [name]: `now-${age}` }, nowMs);
  return Math.round((nowMs - Number((time[`${name}Ns`] ?? 0n) / nsPerMs)) / hourMs) * hourMs;
}

const parsers: Record<string, (age: string) => number> = {
  'start --retention': (age) => assertParsed(nodeSettings.retention.parse(age)),
  'start --archive-keep': (age) => (assertParsed(nodeSettings['archive-keep'].parse(`*=${age}`))[0]?.days ?? 0) * dayMs,
  'keep in --archive-rules': (age) =>
    (parseQueryRules(`rules: [{name: a, sample: 1%, keep: ${age}}]`, config)[0]?.days ?? 0) * dayMs,
  'backup --keep': (age) => assertParsed(backupSettings.keep.parse(age)),
  'init --retention': (age) => assertParsed(initSettings.retention.parse(age)),
  'init --backup-keep': (age) => assertParsed(initSettings['backup-keep'].parse(age)),
  'init --archive-keep': (age) =>
    (assertParsed(initSettings['archive-keep'].parse(`*=${age}`)).rules[0]?.days ?? 0) * dayMs,
  'trace delete --from': (age) => parseFlagAgeMs('from', age),
  'trace delete --to': (age) => parseFlagAgeMs('to', age),
  '"from" of a deletion': (age) => parseBodyAgeMs('from', age),
  '"to" of a deletion': (age) => parseBodyAgeMs('to', age),
};

describe.each(Object.entries(parsers))('%s', (_name, parse) => {
  test('rejects an m that could mean months, and shows both spellings', () => {
    for (const age of ['6m', '6M', '6 m', '1y6m', '6m15d']) expect(() => parse(age)).toThrow(/6min.*6mo/);
    expect(() => parse('14400m')).toThrow('ambiguous');
  });

  test('accepts minutes, months and years that have one meaning', () => {
    const ages = ['14400min', '239h60m', '14400m0s', '6mo', '7y', '1y6mo'];
    expect(ages.map((age) => parse(age) / dayMs)).toEqual([10, 10, 10, 186, 2_562, 552]);
  });
});

test('a duration that destroys nothing accepts m as minutes', () => {
  expect(nodeSettings['archive-every'].parse('6m')).toBe(6 * minuteMs);
});
