/** Parsing and validation of the flags of client commands, such as `quorate trace get` and `quorate backup`. */
import { describe, expect, it } from 'vitest';
import { backupSettings } from '../../src/cli/commands/data/backup.ts';
import { importSettings } from '../../src/cli/commands/data/import.ts';
import { restoreSettings } from '../../src/cli/commands/data/restore.ts';
import { deleteSettings } from '../../src/cli/commands/trace/trace-delete.ts';
import { traceGetSettings } from '../../src/cli/commands/trace/trace-get.ts';
import { holdSettings, releaseSettings } from '../../src/cli/commands/trace/trace-hold.ts';
import { connectionSettings } from '../../src/config/client-flags.ts';
import { readCommandSettings } from '../../src/config/command-flags.ts';
import { parseArchiveLocation } from '../../src/config/archive-flags.ts';
import { InvalidValue } from '../../src/config/settings.ts';

describe('client command settings', () => {
  it('prefer flags, then the environment, then defaults', () => {
    const settings = readCommandSettings(traceGetSettings, {
      flags: { consistency: 'stale' },
      environment: { QUORATE_URL: 'http://n2:4318/' },
    });
    const files = { 'token-file': null, 'ca-file': null, certificate: null, tenant: null };
    expect(settings).toEqual({ url: ['http://n2:4318'], consistency: 'stale', format: 'tree', json: false, ...files });
  });

  it('reject a URL that is not HTTP', () => {
    const readUrl = (url: string) => () => readCommandSettings(connectionSettings, { flags: { url }, environment: {} });
    expect(readUrl('ftp://n1')).toThrow(
      '--url: "ftp://n1" is not a valid URL. Use HTTP or HTTPS URLs, separated by commas, for example http://127.0.0.1:4318.',
    );
    expect(readUrl('n1')).toThrow('is not a valid URL');
  });

  it('accept HOST:PORT as a URL', () => {
    const { url } = readCommandSettings(connectionSettings, { flags: { url: 'localhost:4318' }, environment: {} });
    expect(url).toEqual(['http://localhost:4318']);
  });

  it('reject flags of other commands', () => {
    expect(() => readCommandSettings(connectionSettings, { flags: { format: 'json' }, environment: {} })).toThrow(
      '--format is not a valid setting for this command. Valid settings are --url, --token-file, --ca-file, --certificate, --tenant.',
    );
  });

  it('name a missing required flag, and describe the value that it takes', () => {
    expect(() => readCommandSettings(backupSettings, { flags: {}, environment: {} })).toThrow(
      '--to is required. Specify --to DIR or s3://BUCKET/PREFIX, the backup location.',
    );
  });
});

describe('the condition of a deletion', () => {
  const readCondition = (text: string): (string | null | undefined)[] => [
    readCommandSettings(deleteSettings, { flags: { where: text }, environment: {} }).where,
    readCommandSettings(deleteSettings, { flags: {}, environment: { QUORATE_WHERE: text } }).where,
  ];

  it.each([
    'url.path="/cart/"',
    'user.id="*"',
    "user.id='ab*'",
    'user.id="007"',
    'user.name="John Smith"',
    'service:shop user.id="1 or error"',
    '"my key"="*"',
  ])('keeps the quotes in %s', (condition) => expect(readCondition(condition)).toEqual([condition, condition]));

  it.each([
    ['"user.id=4711"', 'user.id=4711'],
    [`'user.id="*"'\r`, 'user.id="*"'],
  ])('may be enclosed in quotes, as in %j', (text, condition) =>
    expect(readCondition(text)).toEqual([condition, condition]),
  );

  it.each([
    ['user.id=4711 #gdpr', 'user.id=4711'],
    ['user.id=4711 # the customer\nservice:shop', 'user.id=4711\nservice:shop'],
    ['service:"a b" message=/order # 12/', 'service:"a b" message=/order # 12/'],
  ])('is read from the variable %j as %j', (text, condition) => expect(readCondition(text)[1]).toBe(condition));
});

it.each([
  ['case #12', 'case #12'],
  ['#12', '#12'],
  ['case #12 # a comment', 'case #12'],
])('reads the variable %j as the ticket %j', (QUORATE_TICKET, ticket) => {
  const sources = { flags: {}, environment: { QUORATE_TICKET } };
  expect([
    readCommandSettings(deleteSettings, sources).ticket,
    readCommandSettings(holdSettings, sources).ticket,
    readCommandSettings(releaseSettings, sources).ticket,
  ]).toEqual([ticket, ticket, ticket]);
});

it('never treats a bucket URL as a local directory', () => {
  for (const { parse } of [backupSettings.to, restoreSettings.from]) {
    expect(parse('s3://traces/backup/')).toBe('s3://traces/backup');
    for (const text of [
      'S3://traces',
      'gs://traces',
      's3://key:secret@traces',
      's3://traces/a/../b',
      's3://traces/a//b',
    ])
      expect(parse(text)).toBeInstanceOf(InvalidValue);
  }
  expect(parseArchiveLocation('S3://traces/quorate')).toBeInstanceOf(InvalidValue);
});

it('treats an empty QUORATE_FROM_HEADERS as unset', () => {
  const environment = { QUORATE_FROM_HEADERS: '' };
  expect(readCommandSettings(importSettings, { flags: {}, environment })['from-headers']).toBeNull();
});
