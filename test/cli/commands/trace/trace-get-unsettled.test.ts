/** `quorate trace get` warns about the nodes that a response lists in `Quorate-Unsettled`. */
import { expect, onTestFinished, test } from 'vitest';
import { FakeMember } from '../../../gateway/fake-members.ts';
import { createSmallExport } from '../../../support/otlp-workload.ts';
import { SeededRandom } from '../../../support/seeded-random.ts';
import { runCli } from '../../run-quorate.ts';

const { body, traceId } = createSmallExport(new SeededRandom(1), { spans: 1 });

test.each([
  { status: 200, type: 'application/x-protobuf', content: body, exitCode: 0 },
  { status: 404, type: 'application/json', content: '{"error":{"code":"not-found"}}', exitCode: 1 },
])('names the nodes that may have more spans after a $status response', async ({ status, type, content, exitCode }) => {
  const node = await FakeMember.start('n1');
  onTestFinished(() => node.stop());
  node.onRequest = (_, response) =>
    void response.writeHead(status, { 'content-type': type, 'quorate-unsettled': 'n2, n3' }).end(content);
  const { code, stderr } = await runCli(['trace', 'get', traceId, '--format', 'json', '--url', node.url]);
  expect(stderr).toContain('n2, n3 may have');
  expect(code).toBe(exitCode);
});
