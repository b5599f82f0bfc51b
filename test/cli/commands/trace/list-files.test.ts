/** Deletions and holds read lists as people save them, and reject a row that could be misread. */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { parseTraceIdList, parseValueList } from '../../../../src/cli/commands/trace/list-files.ts';
import { postJson } from '../../../api/deletion/deletion-client.ts';
import { TestNode } from '../../../api/test-node.ts';
import { getFixtureStartMs } from '../../../support/fixture-time.ts';
import { createTestDirectory } from '../../../support/fixtures.ts';
import { type AttributeValues, deriveTraceId, getJson, sendSpans, toNs } from '../../../support/json-spans.ts';
import { eventually } from '../../../support/quorate-client.ts';
import { runCli } from '../../run-quorate.ts';

const [a, b] = [deriveTraceId('a'), deriveTraceId('b')];
const spanId = '00f067aa0ba902b7';

test.each([
  `${a}\n${b}`,
  `\r\n  ${a.toUpperCase()} \r\n\r\n"${b}"\r\n`,
  `${a}\r${b}\r`,
  `# case 12\nIDs to erase\n${a}\n'${b}`,
  `${a}, ${b}`,
  `span_id,trace_id,name\n${spanId},${a},"GET /a, b"\n${spanId},${b},"two\nlines"\n,,\n`,
  `sep=;\nExport of 2027-01-04;;\n;;\n;"Trace ID";Cost\n;${a};1,5\n;="${b}";2\n`,
  `traceId\tname\n${a}\tx\ntraceId\tname\n${b}\ty\n`,
])('%j lists both trace IDs', (text) => expect(parseTraceIdList(text)).toEqual([a, b]));

test.each([
  [`${a}\n${b.slice(0, 12)}`, 2],
  [`${a}\n\n1.23457E+31`, 3],
  [`${a},${spanId}`, 1],
  [`trace_id,name\n${a},x\n,y`, 3],
  [`${a}\ntrace_id\n${b}`, 1],
  [`${a}\nTotal`, 2],
])('the IDs in %j are rejected at line %i', (text, line) =>
  expect(() => parseTraceIdList(text)).toThrow(`line ${line}:`),
);

test.each([
  ['4711\r\n\r\n 0815\u00a0\r\n', ['4711', '0815']],
  ['User ID\n4711\n="0815"', ['4711', '0815']],
  ['Erasure requests\n\nname;user_id\nDoe, John;4711\n"a;b";4712', ['4711', '4712']],
  ['id,user.id\n1,4711', ['4711']],
  ['ID\n4711', ['4711']],
  [
    'Ada Lovelace\n+49 171 2345678\n06 12 34 56 78\nK1A 0B1',
    ['Ada Lovelace', '+49 171 2345678', '06 12 34 56 78', 'K1A 0B1'],
  ],
  ['="4111 1111 1111 1111"', ['4111 1111 1111 1111']],
  [
    '"Doe, John"\n"say ""hi"""\nCORP\\tom\n#12\nada*\nauth0|12',
    ['Doe, John', 'say "hi"', 'CORP\\tom', '#12', 'ada*', 'auth0|12'],
  ],
])('%j lists the values %j', (text, values) => expect(parseValueList(text, 'user.id')).toEqual(values));

test.each([
  ['4711,4712', 1],
  ['4711 4712 4713', 1],
  ['0815 0816 0817', 1],
  ['4710\n4711|4712', 2],
  ['4711\uff0c4712', 1],
  ['name,user.id\nAda,"4711, 4712"', 2],
  [`${a} ${b}`, 1],
  ['user.id\n4711;4712', 2],
  ['customer,name\n4711,Ada', 1],
  ['4711\n4.71235E+15', 2],
  ['4711.0', 1],
  ['"4,711"', 1],
  ['4711\nNULL', 2],
  ["'0815", 1],
  ['4711\nuser.id\n4712', 1],
  ['"4711\n4712', 1],
  ['id,user\n1,4711', 1],
  ['- 4711\n- 4712', 1],
  ['1. 4711', 1],
  ['4711\n4712 # Ada', 2],
  ['["4711"]', 1],
  ['user.id=4711', 1],
])('the values in %j are rejected at line %i', (text, line) => {
  expect(() => parseValueList(text, 'user.id')).toThrow(`line ${line}:`);
});

describe('on a node', () => {
  const directory = createTestDirectory('list-files', afterAll);
  let node: TestNode;
  beforeAll(async () => {
    node = await TestNode.start({
      archive: { location: join(directory, 'archive'), everyMs: 3_600_000, keep: [], duckdb: null },
    });
  });
  afterAll(() => node.stop());

  const startNs = toNs(getFixtureStartMs(1));
  const store = (trace: string, values: AttributeValues = {}, id = trace): Promise<string> =>
    sendSpans(node.url, [{ trace, id, startNs, endNs: startNs + 1n, values }]);
  const isStored = async (trace: string): Promise<boolean> => {
    const response = await fetch(`${node.url}/api/v1/traces/${deriveTraceId(trace)}`);
    await response.arrayBuffer();
    return response.ok;
  };
  const writeList = (lines: readonly string[]): string => {
    const path = join(directory, 'list.csv');
    writeFileSync(path, `\ufeff${lines.join('\r\n')}\r\n`);
    return path;
  };
  const run = (...args: string[]) => runCli(['trace', ...args, '--url', node.url]);

  test('a deletion by values selects strings and numbers exactly, and counts a trace once', async () => {
    const users = { text: '4711', number: 4712, windows: 'CORP\\tom', list: '1,2,x', other: '47110' };
    for (const [trace, user] of Object.entries(users)) await store(trace, { 'user.id': user });
    await store('text', { 'user.id': 'last' }, 'second span');
    const unknownUsers = Array.from({ length: 120 }, (_, position) => `u${position}`);
    const path = writeList(['user.id', '4711', '4712', 'CORP\\tom', '"1,2,x"', '47*', ...unknownUsers, 'last']);
    const flags = ['delete', '--values-key', 'user.id', '--values-file', path];
    expect((await run(...flags)).stdout).toMatch(/in 4 traces match\. All 5 spans[^]*--confirm 4/);
    expect((await run(...flags, '--confirm', '4')).code).toBe(0);
    expect(await Promise.all(Object.keys(users).map(isStored))).toEqual([false, false, false, false, true]);
  });

  test('a list of values reports one that is inside JSON, wherever it is in the list', async () => {
    await store('json', { metadata: '{"user":"u20"}' });
    const path = writeList(Array.from({ length: 21 }, (_, position) => `u${position}`));
    const { code, stderr } = await run('delete', '--values-key', 'metadata.user', '--values-file', path);
    expect([code, stderr]).toEqual([1, expect.stringContaining('json-string')]);
  });

  test('a list of IDs is held, released and deleted, and a trace that cannot be held fails the command', async () => {
    for (const trace of ['a', 'b']) await store(trace);
    await eventually(
      'the archiver to start',
      async () => (await postJson(node, '/api/v1/cluster/holds', { traceId: a, ticket: 'case 1' })).ok,
    );
    const missing = deriveTraceId('missing');
    const list = ['--ids-file', writeList([a, missing, b, a])];
    const held = await run('hold', ...list, '--ticket', 'case 1');
    expect([held.code, held.stderr]).toEqual([1, expect.stringMatching(new RegExp(`${missing}[^]*1 of 3`))]);
    expect(await getJson(`${node.url}/api/v1/cluster/holds`)).toMatchObject({
      holds: [{ traceId: a }, { traceId: b }],
    });
    await run('release', ...list);
    const miscounted = await run('delete', ...list, '--confirm', '2');
    expect([miscounted.code, miscounted.stdout]).toEqual([1, expect.stringContaining('2 traces')]);
    expect(await isStored('a')).toBe(true);
    expect((await run('delete', ...list, '--confirm', '3')).code).toBe(0);
    await store('missing');
    expect(await Promise.all(['a', 'b', 'missing'].map(isStored))).toEqual([false, false, false]);
  });
});
