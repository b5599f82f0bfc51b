/** For every setting of every command, a value is either read as it was meant or reported with its location. */
import * as fc from 'fast-check';
import { describe, expect, test } from 'vitest';
import { backupSettings } from '../../src/cli/commands/data/backup.ts';
import { recoverSettings } from '../../src/cli/commands/data/recover.ts';
import { listVariableWarnings, settingTables } from '../../src/cli/known-settings.ts';
import { configFileSetting } from '../../src/config/node-flags.ts';
import { ConfigError, InvalidValue, readSettings, type Setting, toVariableName } from '../../src/config/settings.ts';

const sources = ['flag', 'variable', 'file'] as const;
type Source = (typeof sources)[number];

/** Reads the occurrences of one setting. `reports` holds the warnings, and the error if there is one. */
function read(name: string, setting: Setting<unknown>, source: Source, inputs: readonly unknown[]) {
  const reports: string[] = [];
  let value: unknown;
  try {
    value = readSettings(
      // The setting is read alone, so it must not require another one.
      { [name]: { ...setting, requires: name } },
      {
        flags: { flag: { [name]: inputs }, variable: {}, file: { config: '/q.json' } }[source],
        environment: source === 'variable' ? { [toVariableName(setting.variableStem ?? name)]: String(inputs[0]) } : {},
        readFile: () => `{${inputs.map((input) => `\n"${name}": ${JSON.stringify(input)}`).join()}}`,
        warn: (message) => void reports.push(message),
      },
      configFileSetting,
    ).values[name];
  } catch (error) {
    if (!(error instanceof ConfigError)) throw error;
    reports.push(error.message);
  }
  for (const report of reports)
    expect(report).toContain(
      { flag: `--${name}`, variable: toVariableName(setting.variableStem ?? name), file: '/q.json, line ' }[source],
    );
  return { value, reports };
}

/** Candidate values or list items, by placeholder. Each setting uses those that its parser accepts. */
const candidates: readonly (readonly [RegExp, readonly string[]])[] = [
  [/^$/, ['true', 'false']],
  [/^ID=/, ['n1=10.0.0.1:4319', 'n2=b.example:4319']],
  [/^SERVICE=/, ['payment=400d', 'cart=9d@staging', '*=30d']],
  [/^SETTING:/, ['auth:1', 'redaction:2']],
  [/^NAME=/, ['x-team=sre', 'env=prod', 'authorization=Basic%20YQ']],
  [/^HOST:PORT/, ['10.0.0.1:4318', '[::1]:4318']],
  [/^HOST,/, ['a.example', 'b.example']],
  [/URL|ORIGIN/, ['http://a.example', 'https://b.example:8443', 'nats://a.example', 'nats://b.example:4222']],
  [/BUCKET/, ['/srv/a', 's3://traces/quorate']],
  [/FILE|DIR/, ['/srv/a', '/srv/my files/b']],
  [/^AGE/, ['7d', '30d']],
  [/^TIME/, ['2026-12-21T13:52Z', '2026-12-22 10:00 UTC']],
  [/^RANGE/, ['yesterday', 'last-month']],
  [/^ZONE/, ['UTC', 'Europe/Berlin']],
  [/SIZE|BYTES/, ['64KiB', '128KiB', '2MiB', '50MB']],
  [/NUMBER|PORT|INDEX/, ['5', '12', '100', '4000', '9000']],
  [/^ROLE/, ['read', 'write']],
  [/^LEVEL/, ['16', '17']],
  [/^[A-Z]/, ['cart', 'user.email', 'eu-west']],
];

const settings = [
  ...new Map(
    settingTables.flatMap((table) => Object.entries(table).map(([name, setting]) => [setting, name] as const)),
  ),
].map(([setting, name]) => ({ name, setting }));
const source = fc.constantFrom(...sources);
const separator = fc.constantFrom(',', ', ', ';', '; ', ' ', '\t', '\n', '\r\n', '\r', '|', '\uFF0C', ' # note\n');
const quotes = fc.constantFrom(['', ''], ['"', '"'], ["'", "'"], ['\u201C', '\u201D'], [' ', '\r\n'], ['\uFEFF', '']);
const options = { numRuns: 40 };

describe.for(settings)('--$name $setting.placeholder', ({ name, setting }) => {
  const { kind, placeholder, parse } = setting;
  const samples = (candidates.find(([pattern]) => pattern.test(placeholder))?.[1] ?? placeholder.split('|')).filter(
    (text) => !(parse(text) instanceof InvalidValue),
  );
  if (samples.length < 2) throw new Error(`add two valid values for --${name} ${placeholder} to the candidates`);
  const pair = fc.shuffledSubarray(samples, { minLength: 2, maxLength: 2 });
  const value = kind === 'list' ? pair.map((items) => items.join()) : fc.constantFrom(...samples);

  test('a value survives every source and style of quoting, without a warning', async () => {
    await fc.assert(
      fc.property(source, value, quotes, (from, text, [open, close]) => {
        expect(read(name, setting, from, [open + text + close])).toEqual({ value: parse(text), reports: [] });
      }),
      options,
    );
  });

  test('repeats and wrong types are understood or reported', () => {
    const items = samples.slice(0, 2);
    for (const result of [
      read(name, setting, 'flag', items),
      read(name, setting, 'file', items),
      read(name, setting, 'file', [items]),
    ])
      if (result.reports.length === 0) expect([kind, result.value]).toEqual(['list', parse(items.join())]);
    for (const wrong of [[items], [{}], [null], { key: {} }])
      expect(read(name, setting, 'file', [wrong]).reports).not.toEqual([]);
  });

  // `recover` and `trace delete` open each location, and report one that does not exist. `token create` validates the
  // finished entry.
  if (/^DIR.*,\.{3}$/.test(placeholder) || name === 'writes') return;

  test('separators and punctuation are understood or reported', async () => {
    const punctuation = fc.string({ unit: fc.constantFrom(' ', '#', '"', "'", ',', '=', 'a', '\n'), maxLength: 8 });
    await fc.assert(
      fc.property(source, pair, kind === 'text' ? punctuation : separator, (from, items, between) => {
        const result = read(name, setting, from, [items.join(between)]);
        if (result.reports.length > 0) return;
        if (kind === 'text') expect(result.value).toBe(items.join(between));
        else expect([kind, result.value]).toEqual(['list', parse(items.join())]);
      }),
      options,
    );
  });
});

test.each([
  ['QUORATE_KEEP', [undefined, '1d']],
  ['QUORATE_BACKUP_KEEP', [86_400_000, undefined]],
])('%s sets --keep for only one of backup and recover', (variable, expected) => {
  const inputs = { flags: {}, environment: { [variable]: '1d' }, readFile: () => '' };
  expect(
    [backupSettings, recoverSettings].map(({ keep }) => readSettings({ keep }, inputs, configFileSetting).values.keep),
  ).toEqual(expected);
  expect(listVariableWarnings(inputs.environment)).toEqual([]);
});
