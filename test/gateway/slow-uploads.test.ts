/** No timer of a gateway aborts, resends or hedges an export that is still arriving at a node. */
import { once } from 'node:events';
import { request as sendRequest, type ServerResponse } from 'node:http';
import { describe, expect, onTestFinished, test, vi } from 'vitest';
import { uploadProgressHeaders } from '../../src/api/http/upload-progress.ts';
import { ServerMetrics } from '../../src/api/metrics/server-metrics.ts';
import { limits } from '../../src/common/limits.ts';
import { silentLogger as logger } from '../../src/common/logger.ts';
import { CellPool } from '../../src/gateway/cells.ts';
import { ExportSender } from '../../src/gateway/export-sender.ts';
import { LogSender } from '../../src/gateway/log-sender.ts';
import { TraceRouter } from '../../src/gateway/trace-router.ts';
import { type Executor, runSync } from '../../src/platform/executor.ts';
import { TestNode } from '../api/test-node.ts';
import { ManualClock } from '../support/manual-clock.ts';
import { bytesField, messageField } from '../support/protobuf-writer.ts';
import { SeededRandom } from '../support/seeded-random.ts';
import { extendRequestDeadlines } from '../support/time-limits.ts';
import { FakeMember } from './fake-members.ts';

const wrapItem = (fields: Buffer[]): Uint8Array => messageField(1, [messageField(2, [messageField(2, fields)])]);
const createSpans = (paddingBytes: number): Uint8Array =>
  wrapItem([bytesField(1, 't'.repeat(16)), bytesField(2, 's'.repeat(8)), bytesField(99, 'x'.repeat(paddingBytes))]);
const logs = wrapItem([bytesField(9, 't'.repeat(16)), bytesField(10, 's'.repeat(8))]);

type Routing = 'members' | 'trace' | 'load';

/** Sends one export to cells of two members each. The member that receives it stops answering probes. */
async function startExport(routing: Routing, content: 'small spans' | 'large spans' | 'log records') {
  extendRequestDeadlines();
  const clock = new ManualClock();
  const timers = vi.spyOn(clock, 'after');
  const members = await Promise.all(['n1', 'n2', 'n3', 'n4'].map((id) => FakeMember.start(id)));
  const received = Promise.withResolvers<{ response: ServerResponse; url: string }>();
  for (const member of members) {
    member.onRequest = (request, response) => {
      expect(request.headers).toMatchObject(uploadProgressHeaders);
      member.onProbe = () => undefined;
      received.resolve({ response, url: member.url });
    };
  }
  const configs = (routing === 'members' ? [0] : [0, 2]).map((first) => {
    const urls = members.slice(first, first + 2).map(({ url }) => url);
    return { name: `c${first}`, state: 'write', urls } as const;
  });
  const nodeCredentials = { token: null, ca: null, certificate: null };
  const cells = new CellPool(configs, { clock, logger, random: new SeededRandom(7), nodeCredentials });
  onTestFinished(async () => {
    await Promise.all(members.map((member) => member.stop()));
    await cells.close();
  });
  const waitForProbes = (skippedUrl = '') =>
    Promise.all(
      cells.all.flatMap((cell) => cell.members).map(async (member) => member.url === skippedUrl || member.lastProbe),
    );
  await waitForProbes();
  const executor: Pick<Executor, 'run'> = { run: async (job) => runSync(job) };
  const options = { clock, executor, limits, metrics: new ServerMetrics() };
  const router = routing === 'members' ? null : new TraceRouter({ ...options, cells, policy: routing });
  const sender = new ExportSender({ clock, token: null, cells, ...(router && { router }) });
  const logSender = new LogSender({
    ...options,
    policy: 'all',
    defaultDestination: cells,
    sender,
    router,
    forward: null,
  });
  const acknowledgement =
    content === 'log records'
      ? logSender.write(logs, { quota: null })
      : sender.write(createSpans(content === 'small spans' ? 0 : limits.smallWriteBytes), { quota: null });
  const { response, url } = await received.promise;
  const deadlineMs = limits.writeDeadlineMs + limits.grpcDeadlineMarginMs;
  const countDeadlines = (): number => timers.mock.calls.filter(([delayMs]) => delayMs === deadlineMs).length;
  const countRequests = (): number => members.reduce((sum, { requestCount }) => sum + requestCount, 0);
  const isInterrupted = (): boolean => response.destroyed || countRequests() > 1;
  return {
    acknowledgement,
    response,
    countRequests,
    /** Reports progress until every timeout would have expired. */
    reportProgress: async () => {
      const stepMs = limits.memberAnswerMs * 0.4;
      for (let elapsedMs = 0; elapsedMs <= deadlineMs; elapsedMs += stepMs) {
        const count = countDeadlines();
        response.writeProcessing();
        await expect.poll(() => countDeadlines() > count || isInterrupted(), { interval: 1 }).toBe(true);
        expect(isInterrupted()).toBe(false);
        await waitForProbes(url);
        clock.advance(stepMs);
      }
    },
    expireDeadline: () => clock.advance(deadlineMs),
  };
}

describe.each(['members', 'trace', 'load'] as const)('with routing by %s', (routing) => {
  test.each(['small spans', 'large spans', 'log records'] as const)('%s are sent once', async (content) => {
    const { acknowledgement, response, countRequests, reportProgress } = await startExport(routing, content);
    await reportProgress();
    response.writeHead(200, { 'quorate-mode': 'cp' }).end();
    expect([(await acknowledgement).mode, countRequests()]).toEqual(['cp', 1]);
  });
});

test('an export times out once its progress has stopped', async () => {
  const { acknowledgement, reportProgress, expireDeadline } = await startExport('members', 'large spans');
  await reportProgress();
  expireDeadline();
  await expect(acknowledgement).rejects.toMatchObject({ code: 'unavailable' });
});

test('a node reports new bytes of a body, but only to a client that asks for that', async () => {
  const node = await TestNode.start();
  onTestFinished(() => node.stop());
  const body = createSpans(100);
  const startUpload = (extraHeaders: object) => {
    const headers = { 'content-type': 'application/x-protobuf', 'content-length': body.length, ...extraHeaders };
    const request = sendRequest(`${node.url}/v1/traces`, { method: 'POST', headers, agent: false });
    const statuses: unknown[] = [];
    request.on('information', ({ statusCode }) => statuses.push(statusCode));
    request.on('response', (response) => statuses.push(response.resume().statusCode));
    return { request, statuses };
  };
  const uploads = [startUpload({}), startUpload(uploadProgressHeaders)] as const;
  for (const part of [body.subarray(0, 10), body.subarray(10, 20)]) {
    for (const { request } of uploads) request.write(part);
    await once(uploads[1].request, 'information');
  }
  await Promise.all(uploads.map(({ request }) => once(request.end(body.subarray(20)), 'response')));
  expect(uploads.map(({ statuses }) => statuses)).toEqual([[200], [102, 102, 200]]);
});
