/** An earlier release lists the traces that have only log records differently. */
import { expect, onTestFinished, test } from 'vitest';
import { TestNode } from '../api/test-node.ts';
import { runCli } from '../cli/run-quorate.ts';
import { startTestCluster } from '../support/fixtures.ts';
import { sendLogs } from '../support/json-logs.ts';
import { sendSpans, toNs } from '../support/json-spans.ts';
import { unpackRelease } from '../support/release.ts';

test('imports all log records from a cluster at format level 10', async () => {
  const { program, remove } = unpackRelease('5dcdaf9c');
  onTestFinished(remove);
  const [source, target] = [await startTestCluster({ nodes: 1, program }), await TestNode.start()];
  onTestFinished(() => target.stop());
  const { url } = source.client('n1');
  await sendSpans(url, [{ trace: 'whole', id: 's', startNs: toNs(Date.now()), endNs: 0n }]);
  await sendLogs(
    url,
    ['whole', 'crashed'].map((trace) => ({ trace, span: 's', eventName: 'tick' })),
  );
  expect(
    await runCli(['import', '--from', url, '--url', target.url], { XDG_STATE_HOME: source.directory }),
  ).toMatchObject({
    code: 0,
    stdout: expect.stringContaining('1 span and 2 log records from 2 traces'),
  });
});
