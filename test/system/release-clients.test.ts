/** The commands and gateways of 1.2.0 work against current nodes, which docs/upgrade.md upgrades before them. */
import { execFile } from 'node:child_process';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { afterAll, describe, expect, onTestFinished, test } from 'vitest';
import { LocalGateway } from '../../src/cli/dev/local-gateway.ts';
import { allocatePort } from '../../src/cli/dev/local-ports.ts';
import { createCleanEnvironment } from '../cli/run-quorate.ts';
import { waitForNewestFormatLevel } from '../support/data-fixtures.ts';
import { createTestDirectory, startTestCluster } from '../support/fixtures.ts';
import { findKeywordTraces, sendKeywordTrace, toKeywordTraceId } from '../support/keyword-traces.ts';
import { unpackRelease } from '../support/release.ts';

const { program: oldProgram, remove } = unpackRelease('1.2.0');
afterAll(remove);

/** Returns the output of a command, and rejects if the command fails. */
async function runCommand(url: string, args: readonly string[]): Promise<string> {
  const env = { ...createCleanEnvironment(), QUORATE_URL: url };
  return (await promisify(execFile)(oldProgram, args, { env })).stdout;
}

async function startCurrentNode(): Promise<string> {
  const url = (await startTestCluster({ nodes: 1 })).node('n1').http;
  await waitForNewestFormatLevel(url);
  return url;
}

async function startGateway(backendFlags: readonly string[]): Promise<string> {
  const [http, grpc] = [`127.0.0.1:${await allocatePort()}`, `127.0.0.1:${await allocatePort()}`];
  const gateway = new LocalGateway({ id: 'gateway', backendFlags, http, grpc });
  gateway.program = oldProgram;
  onTestFinished(async () => void (await gateway.stop()));
  await gateway.start();
  expect(gateway.process?.spawnargs).toContain(oldProgram);
  return gateway.http;
}

async function startGatewayWithCells(): Promise<string> {
  const urls = [await startCurrentNode(), await startCurrentNode()];
  const cells = urls.map((url, index) => ({ name: `c${index}`, state: 'write', urls: [url] }));
  const path = join(createTestDirectory('cells'), 'cells.json');
  writeFileSync(path, JSON.stringify({ cells }));
  return startGateway(['--cells', path]);
}

const targets: Record<string, () => Promise<string>> = {
  'a current node': startCurrentNode,
  'their gateway with current members': async () => startGateway(['--members', await startCurrentNode()]),
  'their gateway with current cells': startGatewayWithCells,
};

describe('the commands of 1.2.0', () => {
  test.each(Object.entries(targets))('read and delete traces through %s', async (_, start) => {
    const url = await start();
    const run = (...args: readonly string[]): Promise<string> => runCommand(url, args);
    const keywords = ['Ada-Lovelace', 'Charles-Babbage', 'Grace-Hopper', 'Alan-Turing'] as const;
    const [ada, ...others] = keywords;
    const runAndListKeywords = async (...args: readonly string[]): Promise<string[]> => {
      const output = await run(...args);
      return keywords.filter((keyword) => output.includes(keyword));
    };
    for (const keyword of keywords) await sendKeywordTrace(url, keyword);

    await run('ready');
    expect(await run('tenants')).toContain('default');
    expect(await run('services')).toContain('(unnamed)');
    expect(await runAndListKeywords('trace', 'get', toKeywordTraceId(ada))).toEqual([ada]);
    expect(await runAndListKeywords('trace', 'search')).toEqual(keywords);
    expect(await runAndListKeywords('trace', 'search', `user.name=${ada}`)).toEqual([ada]);
    expect(await runAndListKeywords('trace', 'export')).toEqual(keywords);
    expect(await run('trace', 'aggregate', '--by', 'user.name')).toMatch(/^\(total\) +4$/m);

    await run('trace', 'delete', toKeywordTraceId(ada));
    // The columns after the time are the numbers of traces and spans.
    expect(await run('deletions')).toMatch(/:\d\d +1 +1 /);
    expect(await findKeywordTraces(url, keywords)).toEqual(others);
    expect(await runAndListKeywords('trace', 'search')).toEqual(others);
  });

  test('show the status of a current cluster', async () => {
    expect(await runCommand(await startCurrentNode(), ['cluster', 'status'])).toMatch(/n1 .*leader +ready/);
  });
});
