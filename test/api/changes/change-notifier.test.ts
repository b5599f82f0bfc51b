/** `--watch-changes` and `--change-webhook`: formatting, publishing and delivery of detected changes. */
import { writeFileSync } from 'node:fs';
import { createServer, type IncomingHttpHeaders, type ServerResponse } from 'node:http';
import type { AddressInfo } from 'node:net';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { Webhook } from 'standardwebhooks';
import { expect, onTestFinished, test, vi } from 'vitest';
import { ChangeNotifier } from '../../../src/api/changes/change-notifier.ts';
import { openWebhook } from '../../../src/api/changes/webhook.ts';
import { ServerMetrics } from '../../../src/api/metrics/server-metrics.ts';
import { OutboundClient } from '../../../src/api/outbound/outbound-client.ts';
import { formatChange } from '../../../src/common/format-change.ts';
import { QuorateError } from '../../../src/common/errors.ts';
import type { ChangesResponse, DetectedChange } from '../../../src/common/api-types.ts';
import { silentLogger } from '../../../src/common/logger.ts';
import type { Clock } from '../../../src/platform/clock.ts';
import { webhookSecret } from '../../support/alerts.ts';
import { createTestDirectory } from '../../support/fixtures.ts';
import { eventually } from '../../support/quorate-client.ts';

const nowMs = 1_800_000_000_000;
/**
 * `spans` is the number of failed calls and `of` is the number of all calls, with `q` and `qOf` as their queries.
 * `usual` is the baseline error rate.
 */
const errorRateChange: DetectedChange = {
  ...{ kind: 'failed', service: 'cards', operation: null, to: null },
  attribute: { key: 'service.version', value: '7.33.0' },
  ...{ sinceMs: [nowMs - 120_000, nowMs - 60_000], untilMs: null, q: 'service:cards error', qOf: 'service:cards' },
  ...{ time: { from: '1', to: '2' }, spans: 107, of: 2_130, counted: 'all', usual: 0.002, tookMs: 3, usualMs: 3 },
};

const createEvent = (json: string, isDiscarded = () => false) => ({ id: `id-${json}`, json, isDiscarded });

test('formats a change as a one-line message', () => {
  expect(formatChange(errorRateChange)).toBe('cards 7.33.0: error rate rose from 0.2% to 5% (107 of 2,130 calls)');
  const latencyChange: DetectedChange = {
    ...{
      ...errorRateChange,
      kind: 'slow',
      service: 'loans',
      operation: 'GET',
      to: 'bureau.example',
      tookMs: 250,
      usualMs: 120,
    },
    attribute: { key: 'tenant.id', value: 'kestrel' },
  };
  expect(formatChange(latencyChange)).toBe(
    'loans: typical latency of GET calls to bureau.example for tenant.id=kestrel rose from 120 ms to 250 ms',
  );
});

/** Returns a clock whose timers fire only through `runPoll`. */
function createManualClock(): { readonly clock: Clock; readonly runPoll: () => Promise<void> } {
  const timers: (() => void)[] = [];
  const clock: Clock = {
    nowMs: () => nowMs,
    monotonicMs: () => 0,
    after: (_, fire) => {
      timers.push(fire);
      return () => undefined;
    },
  };
  const runPoll = async (): Promise<void> => {
    const before = timers.length;
    timers.at(-1)?.();
    await eventually('the poll to finish', async () => timers.length > before);
  };
  return { clock, runPoll };
}

// `unconfirmed` is the number of suspected changes that a response omits because their calls could not be counted.
// `looked` is the analyzed time range.
test.each<[string, number, Partial<ChangesResponse>]>([
  ['cannot confirm it', 1, { unconfirmed: 1 }],
  ['confirms it, but not another change', 1, { changes: [errorRateChange], unconfirmed: 1 }],
  ['finds that it has ended', 0, { changes: [{ ...errorRateChange, untilMs: nowMs }], unconfirmed: 1 }],
  ['no longer covers its time range', 0, { looked: { fromMs: 1, toMs: nowMs }, unconfirmed: 1 }],
  ['refutes it', 0, { unconfirmed: 0 }],
])('if a change is ongoing and the next poll %s, the gauge is %i', async (_, expectedCount, nextResult) => {
  const { clock, runPoll } = createManualClock();
  const metrics = new ServerMetrics();
  const emptyResult = { changes: [], looked: { fromMs: 0, toMs: nowMs }, isReading: false, share: 1 };
  let result: ChangesResponse = { ...emptyResult, changes: [errorRateChange] };
  const alerts = new ChangeNotifier({
    changes: { read: async () => result },
    publisher: {
      async *publish() {
        yield* [];
      },
    },
    clock,
    logger: silentLogger,
    metrics,
    webhook: null,
  });
  await runPoll();
  result = { ...emptyResult, ...nextResult };
  await runPoll();
  alerts.close();
  expect(await metrics.registry.metrics()).toContain(`quorate_changes{kind="failed"} ${expectedCount}`);
});

test('sends the webhook only the events that this node publishes', async () => {
  const { clock, runPoll } = createManualClock();
  const webhookBodies: string[] = [];
  let isLeader = true;
  const metrics = new ServerMetrics();
  const alerts = new ChangeNotifier({
    changes: { read: async () => ({ changes: [errorRateChange], looked: null, isReading: false, share: 1 }) },
    publisher: {
      async *publish(changes) {
        for (const { service } of isLeader ? changes : []) yield createEvent(service);
        // Events that were published before this failure must still be delivered.
        throw new QuorateError('unavailable', 'no quorum');
      },
    },
    ...{ clock, logger: silentLogger, metrics },
    webhook: { send: ({ json }) => void webhookBodies.push(json) },
  });
  await runPoll();
  isLeader = false;
  await runPoll();
  alerts.close();
  expect(webhookBodies).toEqual(['cards']);
  const exposition = await metrics.registry.metrics();
  expect(exposition).toContain('quorate_changes{kind="failed"} 1');
  // This metric counts the published change events.
  expect(exposition).toContain('quorate_changes_told_total 1');
});

/** Starts a webhook receiver, and writes a configuration file that points to it. */
async function startReceiver(
  respond: (
    request: { readonly path: string | undefined; readonly headers: IncomingHttpHeaders; readonly body: string },
    response: ServerResponse,
  ) => void,
): Promise<{ readonly url: string; readonly file: string }> {
  const server = createServer((request, response) => {
    void text(request).then((body) => respond({ path: request.url, headers: request.headers, body }, response));
  });
  await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve));
  onTestFinished(() => {
    server.closeAllConnections();
    server.close();
  });
  const url = `http://127.0.0.1:${(server.address() as AddressInfo).port}/hooks/s3cret`;
  const file = join(createTestDirectory('webhook'), 'webhook');
  writeFileSync(file, `${url}\r\nAuthorization: Bearer t0ken\r\n`);
  return { url, file };
}

/** Returns a clock that jumps to each timer, which skips retry delays. */
function createImmediateClock(): Clock {
  let elapsedMs = 0;
  return {
    nowMs: () => Date.now(),
    monotonicMs: () => elapsedMs,
    after: (delayMs, fire) => {
      const timer = setImmediate(() => ((elapsedMs += delayMs), fire()));
      return () => clearImmediate(timer);
    },
  };
}

const createDeps = () => ({
  clock: createImmediateClock(),
  logger: silentLogger,
  metrics: new ServerMetrics(),
  client: new OutboundClient({ environment: {} }),
});

async function openTestWebhook(
  path: string,
): Promise<Awaited<ReturnType<typeof openWebhook>> & { readonly log: string[] }> {
  const log: string[] = [];
  const record = (fields: object, line: string): void => void log.push(JSON.stringify(fields) + line);
  const logger = { ...silentLogger, warn: record, error: record };
  const hook = await openWebhook(path, { ...createDeps(), logger });
  onTestFinished(() => hook.webhook.close());
  return { ...hook, log };
}

test('retries a webhook that fails or redirects, drops an event that it keeps rejecting, and logs no secrets', async () => {
  const requests: object[] = [];
  const statuses = [503, 403, 307, 307, 307, 307, 200, 400, 400, 400, 400, 400, 200];
  const { file } = await startReceiver(({ path, headers, body }, response) => {
    requests.push({ path, key: headers.authorization, body });
    response.writeHead(statuses.shift() ?? 200, { location: '/elsewhere' }).end(`${path} ${headers.authorization}`);
  });
  const { webhook, log } = await openTestWebhook(file);
  for (const body of ['1', '2', '3']) webhook.send(createEvent(body));
  await eventually('all calls', async () => requests.length === 13);
  expect(requests).toEqual([...'1111111222223'].map((body) => ({ path: '/hooks/s3cret', key: 'Bearer t0ken', body })));
  expect(log).toContainEqual(expect.stringContaining('returned 307 (redirects are not followed'));
  expect(log.at(-1)).toMatch(/id-2.*failed to deliver.*400/);
  expect(log.join()).not.toMatch(/s3cret|t0ken|127\.0\.0\.1/);
});

test('an unresponsive or unreachable webhook blocks nothing, and can be replaced by reloading the file', async () => {
  const bodies: string[] = [];
  const unresponsive = await startReceiver(() => undefined);
  const { webhook, file, log } = await openTestWebhook(unresponsive.file);
  webhook.send(createEvent('1'));
  // Shutdown does not wait for the pending request.
  webhook.close();

  const healthy = await startReceiver(({ body }, response) => {
    bodies.push(body);
    response.end();
  });
  const broken = await startReceiver((_, response) => void response.destroy());
  const unreachable = await openTestWebhook(broken.file);
  unreachable.webhook.send(createEvent('2'));
  await eventually('a failure', async () => unreachable.log.length === 1);
  expect(unreachable.log[0]).toContain('unreachable (');
  writeFileSync(broken.file, healthy.url);
  await unreachable.file.reload();
  unreachable.webhook.send(createEvent('3'));
  await eventually('the calls', async () => bodies.length === 2);
  expect([bodies, log]).toEqual([['2', '3'], []]);
  file.close();
});

test('signs change events, and stops retrying one that a deletion has discarded', async () => {
  const requests: { readonly headers: IncomingHttpHeaders; readonly body: string }[] = [];
  const { url, file } = await startReceiver((request, response) => {
    requests.push(request);
    response.writeHead(request.body === '1' ? 503 : 200).end();
  });
  writeFileSync(file, `${url}\n${webhookSecret}\nX-Key: whsec_header`);
  const { webhook } = await openTestWebhook(file);
  webhook.send(createEvent('1', () => requests.length > 0));
  webhook.send(createEvent('2'));
  await eventually('both calls', async () => requests.length === 2);
  const verifier = new Webhook(webhookSecret);
  expect(requests.map(({ body, headers }) => verifier.verify(body, headers as Record<string, string>))).toEqual([1, 2]);
  expect(requests[0]?.headers['x-key']).toBe('whsec_header');
});

test('logs that the webhook did not respond if the request times out', async () => {
  const { webhook, log } = await openTestWebhook((await startReceiver(() => undefined)).file);
  const expiredSignal = AbortSignal.abort(new DOMException('timed out', 'TimeoutError'));
  const timeout = vi.spyOn(AbortSignal, 'timeout').mockReturnValue(expiredSignal);
  onTestFinished(() => timeout.mockRestore());
  webhook.send(createEvent('1'));
  await eventually('a failure', async () => log.length === 1);
  expect(log[0]).toContain('did not respond');
});

test.each([
  ['', 'the first line must be a URL, such as https://'],
  ['chat.example/hooks/s3cret', 'the first line must be a URL, such as https://'],
  ['"https://chat.example/hooks/s3cret"', 'the first line must be a URL, such as https://'],
  ['https://me:s3cret@chat.example/', 'the URL must not contain credentials'],
  ['https://chat.example/\nBearer s3cret', 'header 1 is malformed: use the form `Authorization: Bearer ...`'],
  ['https://chat.example/\nA: b\nAuthorization:', 'header 2 is malformed'],
  ['https://chat.example/\nToken: s3cret\u2026', 'header 1 is malformed'],
])('explains what is wrong with the --change-webhook file %j', async (content, message) => {
  const path = join(createTestDirectory('webhook'), 'webhook');
  writeFileSync(path, content);
  const options = createDeps();
  const error: unknown = await openWebhook(path, options).catch((thrown: unknown) => thrown);
  expect(String(error)).toContain(`--change-webhook: ${path} is invalid (${message}`);
  expect(String(error)).not.toContain('s3cret');
});

test('reports the path of a missing --change-webhook file', async () => {
  const options = createDeps();
  await expect(openWebhook('/nowhere/webhook', options)).rejects.toThrow(
    '--change-webhook: /nowhere/webhook cannot be read (ENOENT). Fix the file and try again.',
  );
});
