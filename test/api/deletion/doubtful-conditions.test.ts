/** A deletion rejects a condition that is probably a mistake, and shows a spelling that selects what was meant. */
import { afterAll, beforeAll, describe, expect, onTestFinished, test, vi } from 'vitest';
import { rejectDoubtfulCondition } from '../../../src/api/deletion/doubtful-conditions.ts';
import { assertSameMeaningInPreviousRelease } from '../../../src/api/deletion/previous-release.ts';
import { Member } from '../../../src/gateway/member.ts';
import { parseQuery } from '../../../src/query/language/parse-query.ts';
import { ProxiedCells, requestJson } from '../../gateway/proxied-cells.ts';
import { getFixtureStartMs } from '../../support/fixture-time.ts';
import { type AttributeValues, deriveTraceId, sendSpans, toNs } from '../../support/json-spans.ts';
import { TestNode } from '../test-node.ts';
import { listBlockingReasons, postJson, previewDeletion } from './deletion-client.ts';

const [first, second] = [deriveTraceId('first'), deriveTraceId('second')];
const startNs = toNs(getFixtureStartMs(1));
const toSpans = (traces: Readonly<Record<string, AttributeValues>>) =>
  Object.entries(traces).map(([trace, values]) => ({ trace, id: trace, startNs, endNs: startNs + 1n, values }));

test.each([
  ['user.id=4711,4712', '(user.id=4711 or user.id=4712)'],
  ['user.id=4711;4712', '(user.id=4711 or user.id=4712)'],
  ['user.id=ada|bob', '(user.id=ada or user.id=bob)'],
  ['user.id=["ada","bob"]', '(user.id=ada or user.id=bob)'],
  ['user.id={1,2}', '(user.id=1 or user.id=2)'],
  ['user.id="4711, 4712"', '(user.id=4711 or user.id=4712)'],
  ['email="a@x.example; b@x.example"', '(email=a@x.example or email=b@x.example)'],
  ['user.id=4711\uff0c4712', '(user.id=4711 or user.id=4712)'],
  ['user.id=ada\u3001bob', '(user.id=ada or user.id=bob)'],
  ['user.id=4711+4712', '(user.id=4711 or user.id=4712)'],
  ['user.id=4711&4712', '(user.id=4711 or user.id=4712)'],
  ['user.id="4711 4712"', '(user.id=4711 or user.id=4712)'],
  ['user.id="4711|4712"', '(user.id=4711 or user.id=4712)'],
  ['user.id="u1 or u22"', '(user.id=u1 or user.id=u22)'],
  ['email="a@x.example b@x.example"', '(email=a@x.example or email=b@x.example)'],
  ['user.id=4711,', 'user.id=4711'],
  ['error user.id!=1,2', 'error (user.id!=1 user.id!=2)'],
  ['-service:cart,shop', '-(service:cart or service:shop)'],
  ['user.id=4711..4712', '(user.id>=4711 user.id<=4712)'],
  [String.raw`enduser.id="CORP\tom"`, String.raw`enduser.id="CORP\\tom"`],
  [String.raw`file='C:\new\reports'*`, String.raw`file='C:\\new\\reports'*`],
  [String.raw`enduser.id=/^CORP\tom$/`, String.raw`enduser.id=/^CORP\\tom$/`],
  ['url.path=/users/4/', 'url.path="/users/4/"'],
  ['http.route=/users/', 'http.route="/users/"'],
  ['key=/users/4/', 'key="/users/4/"'],
  ['user.id="4711 "', 'user.id=4711'],
  ['user.id=\u200b4711', 'user.id=4711'],
  ['*=/^(4711|4712)$/', '(*=4711 or *=4712)'],
  ['root.user.id=4711', '(root user.id=4711)'],
  [`trace:${first} trace:${second}`, `(trace:${first} or trace:${second})`],
  ['error user.id=4711 user.id=4712', 'error (user.id=4711 or user.id=4712)'],
  ['root or service:a service:b', 'root or (service:a or service:b)'],
  ['{root} !{service:a service:b}', '{root} !{(service:a or service:b)}'],
  ['-(service:a service:b)', '-((service:a or service:b))'],
  [`{trace:${first}} {trace:${second}}`, null],
  ['{error} !{error}', null],
  ['trace>2s trace<1s', null],
  ['amount>5 amount<1', null],
  ['user.id=$USER_ID', null],
  ['user.id="${id}"', null],
  ['user.id=4711 last:6m', null],
  ['duration>500', null],
  ['start>1700000000', null],
])('%s is rejected, with the suggestion %s', (where, suggestion) => {
  expect(() => rejectDoubtfulCondition(where)).toThrow(
    expect.objectContaining({ code: 'bad-request', details: expect.objectContaining({ suggestion }) as unknown }),
  );
  if (suggestion !== null) expect(() => rejectDoubtfulCondition(suggestion)).not.toThrow();
});

test.each([
  'user.name="Doe, John"',
  'tags="a,b"',
  'user.name="Ada Lovelace"',
  'user.id="auth0|12"',
  'phone="+49 171 2345678"',
  'phone="0171 2345678"',
  'phone="415 555 2671"',
  'email=ada1+shop@x.example',
  'version:1.2.3+4',
  'url.full=https://shop.example/?ids=1,2',
  'day="2027-01-01 10:00"',
  'note="a\tb"',
  'version="1..2"',
  'price="$5"',
  'email=/example.com/',
  String.raw`url.path=/users\/4/`,
  'url.path=/.*users/',
  String.raw`note=/a\s+\d/`,
  '"duration">500',
  '"root.user"=1',
  '{tags=a} {tags=b}',
  'user.id!=1 user.id!=2',
  'service:payment -failed=true',
  'tool:pay agent:support',
  'user.id=4711 last:1h30m',
  '{}',
])('%s is accepted', (where) => expect(() => rejectDoubtfulCondition(where)).not.toThrow());

test.each([
  [String.raw`path="C:\temp\logs"`, String.raw`C:\temp\logs`],
  [String.raw`path="\\nas\share\reports"`, String.raw`\\nas\share\reports`],
  [String.raw`path="C:\\temp\logs"`, String.raw`C:\temp\logs`],
  [String.raw`path="C:\temp\"`, 'C:\\temp\\'],
])('the correction of %s finds %s', (query, path) => {
  const suggestion = `path=${JSON.stringify(path)}`;
  expect(() => parseQuery(query)).toThrow(expect.objectContaining({ suggestion }));
});

describe.each(['node', 'gateway'] as const)('on a %s', (server) => {
  let setup: ProxiedCells<'a' | 'b'>;
  let url: string;
  beforeAll(async () => {
    setup = await ProxiedCells.start({ a: null, b: null });
    url = server === 'node' ? setup.cells.a.node.url : (await setup.startGateway({ a: 'write', b: 'write' })).url;
    const traces = { first: { customer: '4711', order: '7', tags: 'a,b' }, second: { customer: 4712, order: '8' } };
    await sendSpans(setup.cells.a.node.url, toSpans(traces));
  });
  afterAll(() => setup.stop());

  test.each([
    ['customer=4711,4712', 'list'],
    ['customer=/^(4711|4712)$/', 'customer=4711 or customer=4712'],
    ['customer=/^47/', 'customer=47*'],
    ['order=* -customer=/^47/', 'customer=47*'],
    ['customer="4712"', 'customer=4712'],
  ])('a preview and a deletion by %s are rejected with %j', async (where, advice) => {
    for (const [path, body] of [
      ['deletions/found', { where }],
      ['deletions', { where, confirm: 1 }],
    ] as const) {
      const response = await postJson({ url }, `/api/v1/${path}`, body);
      expect([response.status, await response.text()]).toEqual([400, expect.stringContaining(advice)]);
    }
  });

  test.each([
    ['deletions/found?to=now-1d', { where: 'order=7' }],
    ['deletions?dryRun=true', { where: 'order=7', confirm: 1 }],
    ['deletions?tenant=staging', { traceId: first }],
    ['cluster/holds?tenant=staging', { traceId: first, ticket: 'case 1' }],
  ])('POST %s is rejected, because its parameter would be ignored', async (path, body) => {
    const response = await postJson({ url }, `/api/v1/${path}`, body);
    expect([response.status, await response.text()]).toEqual([400, expect.stringContaining('unknown parameter')]);
  });

  test.each([
    ['order=/^(7|8)$/', [first, second]],
    ['customer="4711"', [first]],
    ['tags="a,b"', [first]],
    ['customer=/^none/', []],
  ])('%s is harmless for the stored values', async (where, traceIds) => {
    expect(await previewDeletion({ url }, { where })).toMatchObject({ traceIds: traceIds.toSorted(), complete: true });
  });

  test('a writer that cannot exist makes a deletion incomplete, and rejects it if it is negated', async () => {
    const preview = await previewDeletion({ url }, { where: 'quorate.writer:ada' });
    expect(listBlockingReasons(preview)).toEqual(['absent-source']);
    expect((await requestJson(url, 'POST', '/api/v1/deletions/found', { where: '-quorate.writer:ada' })).status).toBe(
      400,
    );
  });
});

test('a warning about dropped log records is harmless once the attribute is stored', async () => {
  const node = await TestNode.start({ logs: 'off' });
  onTestFinished(() => node.stop());
  const where = 'exception.type=Timeout';
  expect(listBlockingReasons(await previewDeletion(node, { where }))).toEqual(['absent-source']);
  await sendSpans(node.url, toSpans({ first: { 'exception.type': 'Timeout' } }));
  expect(await previewDeletion(node, { where })).toMatchObject({ traceIds: [first], complete: true });
});

describe('for a node of release 1.2.0', () => {
  const check = (body: object) => (): void => assertSameMeaningInPreviousRelease(body, { isVerbatim: false });

  test.each([
    [{ where: 'to:crm' }, 'conflict'],
    [{ where: 'service:pay -failed=true' }, 'conflict'],
    [{ where: '!{error}' }, 'conflict'],
    [{ where: 'customer=/^47/' }, 'conflict'],
    [{ where: 'user.id=4711', to: '2027-01-01' }, 'conflict'],
    [{ where: 'user.id=4711,4712' }, 'bad-request'],
  ])('%j is rejected with %s', (body, code) => expect(check(body)).toThrow(expect.objectContaining({ code })));

  test.each([{ where: 'user.id=4711 or service:cart', from: '1d' }, { traceId: first }])('%j is passed on', (body) =>
    expect(check(body)).not.toThrow(),
  );

  test('a gateway applies these checks while a member reports that release', async () => {
    const setup = await ProxiedCells.start({ a: null });
    onTestFinished(() => setup.stop());
    const version = vi.spyOn(Member.prototype, 'version', 'get').mockReturnValue('1.2.0');
    onTestFinished(() => version.mockRestore());
    const { url } = await setup.startGateway({ a: 'write' });
    const preview = async (where: string) =>
      (await requestJson(url, 'POST', '/api/v1/deletions/found', { where })).status;
    expect([await preview('to:crm'), await preview('user.id=4711')]).toEqual([409, 200]);
  });
});
