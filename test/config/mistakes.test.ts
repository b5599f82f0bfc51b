/** Common mistakes in flags, variables and files cause a warning, or an error if they would expose or lose data. */
import { describe, expect, test } from 'vitest';
import { FilePriceList } from '../../src/api/prices/prices.ts';
import { searchSettings } from '../../src/cli/commands/trace/trace-search.ts';
import { listVariableWarnings } from '../../src/cli/known-settings.ts';
import { parseAuthFile } from '../../src/config/auth-file.ts';
import { parseCellsFile } from '../../src/config/cells-file.ts';
import { readCommandSettings } from '../../src/config/command-flags.ts';
import { readDevConfig } from '../../src/config/dev-flags.ts';
import { diagnoseHeaderLines } from '../../src/config/header-lines.ts';
import { readNodeConfig } from '../../src/config/node-config.ts';
import { parseOidcFile } from '../../src/config/oidc-file.ts';
import type { Warn } from '../../src/config/settings.ts';

function collectWarnings(run: (warn: Warn) => unknown): string {
  const warnings: string[] = [];
  run((message) => void warnings.push(message));
  return warnings.join('\n');
}

const requiredFlags = { id: 'n1', data: '/data', cluster: 'n1=127.0.0.1:4319', archive: '/archive' };
const readConfig = (flags: object, environment = {}, warn: Warn = () => undefined) =>
  readNodeConfig({ flags: { ...requiredFlags, ...flags }, environment, readFile: () => 'k'.repeat(32), warn }).config;

describe('flags and variables', () => {
  test('repeated --redact and --redact-hash flags add up', () => {
    const flags = { redact: ['a,b', '["b", "c"]'], 'redact-hash': ['d', 'e'], 'redact-key-file': '/key' };
    expect(readConfig(flags).redaction).toMatchObject({ remove: ['a', 'b', 'c'], hash: ['d', 'e'] });
  });

  test.each(['a # login form\nb', '\u201Ca\u201D,\u201Cb\u201D', 'a\rb', '# keys, by team\na\nb'])(
    '--redact %j has two keys',
    (redact) => {
      expect(readConfig({ redact }).redaction?.remove).toEqual(['a', 'b']);
    },
  );

  test.each(['a;b', 'a|b', 'a\tb', '^a$', 'a\\.b', '"a,b",c', 'a # old, b', '$(KEYS)', 'a\u200B'])(
    'the keys %j are rejected',
    (keys) => {
      for (const flag of ['redact', 'redact-hash', 'redact-keep'])
        expect(() => readConfig({ [flag]: keys })).toThrow(`--${flag}: `);
    },
  );

  test.for([
    ['pay*=400d,*=30d'],
    ['pay;audit=400d,*=30d'],
    ['pay*=400d@prod,*=30d'],
    ['pay=400d', '*=30d'],
    ['*=400d@prod', '*=30d'],
  ])('--archive-keep %j is rejected, because traces would expire early', (rules) => {
    expect(() => readConfig({ 'archive-keep': rules })).toThrow('--archive-keep');
  });

  test.each([
    ['redact', 'password user.email'],
    ['redact', 'true'],
    ['redact', 'pre\u0301nom'],
    ['redact', 'user.'],
    ['redact-key-file', '/key'],
    ['archive-keep', 'pay*=400d'],
    ['archive-keep', 'pay@staging=7d'],
    ['archive-keep', 'a|b=400d@prod,*=7d@staging'],
    ['archive-keep', 'a|b=400d,*=7d@staging'],
    ['archive-keep', ['*=30d', 'pay=400d,*=60d']],
    ['archive', 's3:/traces'],
    ['archive', 'user@nas:/traces'],
    ['audit', 'stdout'],
    ['data', '~/quorate'],
    ['retention', '7d,30d'],
  ])('--%s %j starts with a warning', (flag, value) => {
    expect(collectWarnings((warn) => readConfig({ [flag]: value }, {}, warn))).toContain(`--${flag} `);
  });

  test.each([
    ['QUORATE_REDACT', 'card #,password', {}],
    ['QUORATE_REDACT', 'password', { redact: 'token' }],
  ])('%s=%j with the flags %j starts with a warning', (variable, value, flags) => {
    expect(collectWarnings((warn) => readConfig(flags, { [variable]: value }, warn))).toContain(variable);
  });

  test('--archive-keep accepts an unusual service that is confirmed as literal', () => {
    const flags = { 'archive-keep': 'Main$=400d:literal,a|b=90d@prod:literal,*=30d' };
    expect(readConfig(flags, {}, expect.unreachable).archive?.keep).toEqual([
      { service: 'Main$', days: 400 },
      { service: 'a|b', days: 90, tenant: 'prod' },
      { service: '*', days: 30 },
    ]);
    expect(() => readConfig({ 'archive-keep': '*=30d:literal' })).toThrow('--archive-keep');
  });

  test('trace search warns that --all overrides --limit', () => {
    const check = (flags: Record<string, string>): string =>
      collectWarnings((warn) => readCommandSettings(searchSettings, { flags, environment: {}, warn }));
    expect(check({ all: '', limit: '5' })).toContain('--limit');
    expect([check({ all: '' }), check({ all: 'false', limit: '5' })]).toEqual(['', '']);
  });

  test.each([
    ['QUORATE_DATA', '/srv/n1'],
    ['QUORATE_ID', 'n7'],
    ['QUORATE_CLUSTER', 'n1=127.0.0.1:4319'],
    ['QUORATE_JOIN', '127.0.0.1:4319'],
    ['QUORATE_PEER', '127.0.0.1:4319'],
    ['QUORATE_HTTP', '[::]:8080'],
    ['QUORATE_GRPC', '[::]:8080'],
    ['QUORATE_GRPC', '127.0.0.1:4317'],
  ])('quorate dev warns about %s=%s, but not about the variables of the container image', (variable, value) => {
    const image = {
      XDG_STATE_HOME: '/data',
      QUORATE_DATA: '/data',
      QUORATE_HTTP: '[::]:4318',
      QUORATE_GRPC: '[::]:4317',
    };
    const environment = { ...image, [variable]: value };
    const warnings = collectWarnings((warn) => readDevConfig({ flags: { 'base-port': '5000' }, environment, warn }));
    expect(warnings.split('\n')).toEqual([expect.stringContaining(variable)]);
  });

  test.each([
    ['gateway', 'QUORATE_REDACT'],
    ['start', 'QUORATE_LOGS_TO'],
  ])('quorate %s warns that it ignores %s', (command, variable) => {
    expect(listVariableWarnings({ QUORATE_DATA: '/data', [variable]: '1' }, command)).toEqual([
      expect.stringContaining(variable),
    ]);
  });
});

describe('files', () => {
  const hash = 'a'.repeat(64);
  const token = (fields: string): string =>
    `{"tokens": [{"name": "a", "sha256": "${hash}", "roles": ["read", "write"],\n${fields}}]}`;
  const person = (fields: string): string => `{"people": [{\n${fields}}]}`;
  const cell = (fields: string): string => `{"cells": [{"name": "a", "state": "write",\n${fields}}]}`;
  const issuer = (fields: string): string => `{"issuers": [{"issuer": "https://a.example",\n${fields}}]}`;
  const price = (fields: string): string => `{"a": {"input_cost_per_token": 1},\n${fields}}`;
  const loadPrices = (text: string, warn?: Warn): void => new FilePriceList().load(text, warn);

  test.each(['"*"', '["*"]', '["cart", "*"]'])('the services %s are all services', (list) => {
    expect(parseAuthFile(token(`"services": ${list}, "writes": ${list}`))).toEqual(parseAuthFile(token('')));
  });

  test('a literal name is neither a wildcard nor a list', () => {
    const { tokens } = parseAuthFile(
      token('"services": [{"literal": "*"}, {"literal": "Acme, Inc"}, ""]'),
      expect.unreachable,
    );
    expect(tokens.get(hash)?.services).toEqual(new Set(['*', 'Acme, Inc', '']));
  });

  test.each(['Domain Admins', 'auth0|42', 'cn=Doe\\, Jo,ou=groups', "o'neil@a.example", 'CORP\\host$'])(
    'the identity %j causes no warning',
    (name) => {
      expect(
        collectWarnings((warn) => parseAuthFile(person(`"roles": [], "group": ${JSON.stringify(name)}`), warn)),
      ).toBe('');
    },
  );

  test.each([
    [token('"writes": "payment, cart"'), parseAuthFile],
    [token('"writes": ["cart "]'), parseAuthFile],
    [token('"services": ["cart*"]'), parseAuthFile],
    [token('"services": ["a"], "services": ["b"]'), parseAuthFile],
    [person('"roles": [], "person": "a@a.example b@a.example"'), parseAuthFile],
    [person('"roles": [], "claims": {"email": "*@a.example"}'), parseAuthFile],
    [cell('"urls": "http://a", "urls": "http://b"'), parseCellsFile],
    [issuer('"audience": "a", "audience": "b"'), parseOidcFile],
  ])('%j is rejected with its line', (text, parse) => {
    expect(() => parse(text)).toThrow('line 2: ');
  });

  test.each([
    [token('"services": ["payment cart"]'), parseAuthFile],
    [token('"bytesPerSecond": "1MB", "bytesPerSecond": "2MB"'), parseAuthFile],
    [person('"roles": ["read"], "group": "sre, qa"'), parseAuthFile],
    [`{"tokens": [{"name": "a", "roles": "read",\n"sha256": "${hash} ${hash}"}]}`, parseAuthFile],
    ['{"certificates": [{"name": "a", "roles": "read",\n"san": "*.mesh"}]}', parseAuthFile],
    ['{"anonymous": "read",\n"tenantLimits": [{"tenants": "prdo", "bytesPerSecond": "1MB"}]}', parseAuthFile],
    [cell('"urls": "http://a,http://b"'), parseCellsFile],
    [issuer('"audience": "a, b"'), parseOidcFile],
    [price('"b": {"input_cost_per_token": 1, "output_cost_per_token": "2"}'), loadPrices],
    [price('"b": {"input_cost_per_token": 1, "cache_read_cost": 2}'), loadPrices],
    [price('"gpt-4.*": {"input_cost_per_token": 1}'), loadPrices],
    [price('"b": 0.1'), loadPrices],
  ])('%j loads with a warning that names its line', (text, parse) => {
    expect(collectWarnings((warn) => parse(text, warn))).toMatch(/^line 2: /);
  });

  test.each(['x-key: secret', 'X-Team: "secret"', 'X-Team: secret # old', 'https://a.example/secret'])(
    'the header line %j causes a warning that does not quote it',
    (line) => {
      expect(diagnoseHeaderLines(['', line, 'X-Key: 1'])).toEqual([expect.stringMatching(/^line 2 (?!.*secret)/)]);
    },
  );
});
