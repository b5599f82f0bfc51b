/** `quorate import` as a user runs it: it is stopped, and goes on; the cluster is away, and comes back. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, readFileSync, readdirSync, statSync, writeFileSync } from 'node:fs';
import { createServer, type Server } from 'node:http';
import type { AddressInfo } from 'node:net';
import { join } from 'node:path';
import { afterAll, beforeEach, expect, onTestFinished, test, vi } from 'vitest';
import { ImportRun } from '../../../../src/cli/import/import-run.ts';
import { readTrace } from '../../../../src/otlp/read-trace.ts';
import { encodeExportResponse } from '../../../../src/otlp/responses.ts';
import { deepTest } from '../../../support/depth.ts';
import { cleanEnvironment, quorate, run } from '../../run-quorate.ts';
import { createTestDirectory } from '../../../support/fixtures.ts';

const directory = createTestDirectory('import', afterAll);
let state: string;
beforeEach(() => {
  state = mkdtempSync(join(directory, 'state-'));
});

interface Cluster {
  readonly url: string;
  readonly server: Server;
  /** The names of the spans of each export. */
  readonly exports: string[][];
}

/** A cluster that answers the export of this number with this status; null: not at all. */
async function cluster(statusOf: (number: number) => number | null = () => 200, clusterId = 'c1'): Promise<Cluster> {
  const exports: string[][] = [];
  const server = createServer((request, response) => {
    const parts: Buffer[] = [];
    request.on('data', (part: Buffer) => parts.push(part));
    request.on('end', () => {
      if (request.url === '/api/v1/cluster') return response.end(JSON.stringify({ clusterId }));
      const status = statusOf(exports.length);
      const names = readTrace(Buffer.concat(parts)).map(({ name }) => name);
      exports.push(status === 200 ? names : []);
      if (status === null) return response;
      const isOdd = names.includes('odd');
      response.writeHead(status, { 'content-type': 'application/x-protobuf' });
      return response.end(
        encodeExportResponse('protobuf', { rejectedSpans: isOdd ? 1 : 0, message: isOdd ? 'span 7: it is odd' : '' }),
      );
    });
  });
  server.listen(0, '127.0.0.1');
  await once(server, 'listening');
  onTestFinished(() => server.close().closeAllConnections());
  return { url: `http://127.0.0.1:${(server.address() as AddressInfo).port}`, server, exports };
}

/** A line for each span. Each line is an export of its own. */
function write(name: string, spans: readonly string[], padding = 0): string {
  const path = join(directory, name);
  const lines = spans.map((span, at) => {
    const ids = { traceId: (at + 1).toString(16).padStart(32, '0'), spanId: (at + 1).toString(16).padStart(16, '0') };
    const attributes = [{ key: 'padding', value: { stringValue: 'x'.repeat(padding) } }];
    return JSON.stringify({ resourceSpans: [{ scopeSpans: [{ spans: [{ ...ids, name: span, attributes }] }] }] });
  });
  writeFileSync(path, `${lines.join('\n')}\n`);
  return path;
}

const names = Array.from({ length: 12 }, (_, at) => `s${at}`);
const large = 600_000;

test('an import that was killed goes on where it was, but gives another cluster everything', async () => {
  const file = write('killed.json', names, large);
  const silent = await cluster((number) => (number < 2 ? 200 : null));
  const env = { ...cleanEnvironment(), XDG_STATE_HOME: state };
  const child = spawn(quorate, ['import', file, '--url', silent.url], { env, stdio: 'ignore' });
  // The first acknowledgement is noted when the next ones are awaited.
  await expect.poll(() => silent.exports.length >= 5 && notes().length).toBe(1);
  child.kill('SIGKILL');
  await once(child, 'close');

  const [same, other] = [await cluster(), await cluster(() => 200, 'c2')];
  const again = await run(['import', file, '--url', same.url], { XDG_STATE_HOME: state });
  expect(again).toMatchObject({ code: 0, stderr: '' });
  expect(again.stdout).toMatch(/An import that was stopped had sent the others\.\n$/);
  expect(same.exports.flat()).not.toContain('s0');
  expect(new Set([...silent.exports.flat(), ...same.exports.flat()])).toEqual(new Set(names));
  expect(notes()).toEqual([]);
  const whole = await run(['import', file, '--url', other.url], { XDG_STATE_HOME: state });
  expect(whole.stdout).toBe(`12 spans of 12 traces were sent to ${other.url}.\n`);
});
const notes = (): string[] => {
  try {
    return readdirSync(join(state, 'quorate/imports')).filter((name) => name.endsWith('.json'));
  } catch {
    return [];
  }
};

test('a file that was replaced is sent whole, and one that has grown from where it was', async () => {
  vi.stubEnv('XDG_STATE_HOME', state);
  onTestFinished(() => void vi.unstubAllEnvs());
  const { url, exports } = await cluster();
  /** What a run sends that is stopped before it ends. */
  const sent = async (spans: readonly string[]): Promise<string[]> => {
    exports.length = 0;
    const path = write('changing.json', spans);
    const { size: bytes, mtimeMs: changedAtMs } = statSync(path);
    await new ImportRun(url, 'c1').importFiles([{ path, bytes, changedAtMs, isFile: true }]);
    return exports.flat();
  };
  expect(await sent(['a', 'b', 'c'])).toEqual(['a', 'b', 'c']);
  expect(await sent(['a', 'b', 'c', 'd', 'e'])).toEqual(['d', 'e']);
  expect(await sent(['a', 'b'])).toEqual(['a', 'b']);
  expect(await sent(['x', 'y', 'z'])).toEqual(['x', 'y', 'z']);
});

test('a resumed import fails if the interrupted one skipped something', async () => {
  vi.stubEnv('XDG_STATE_HOME', state);
  const { url } = await cluster();
  const path = write('damaged.json', ['a', 'b']);
  writeFileSync(path, `{"name":"no trace"}\n${readFileSync(path, 'utf8')}`);
  const { size: bytes, mtimeMs: changedAtMs } = statSync(path);
  vi.spyOn(process.stderr, 'write').mockReturnValue(true);
  await new ImportRun(url, 'c1').importFiles([{ path, bytes, changedAtMs, isFile: true }]);
  const { code, stdout } = await run(['import', path, '--url', url], { XDG_STATE_HOME: state });
  expect([code, stdout]).toEqual([1, expect.stringContaining('interrupted import skipped')]);
});

test('it waits for a busy cluster, and names what is not taken', async () => {
  const { url, exports } = await cluster((number) => (number < 2 ? 503 : 200));
  const good = write('good.json', ['a', 'odd', 'b']);
  const bad = join(directory, 'bad.json');
  writeFileSync(bad, '{"resourceSpans":[{"reso');
  const { code, stdout, stderr } = await run(['import', bad, good, '--url', url], { XDG_STATE_HOME: state });
  expect(exports.flat()).toEqual(['a', 'odd', 'b']);
  expect(stdout).toBe(`2 spans of 3 traces were sent to ${url}.\nRejected: 1 span, because it is odd.\n`);
  expect(stderr).toBe(
    `${bad}, line 1: the file ends in the middle of a value.\n${url} answered 503. The import waits, and goes on by itself.\n`,
  );
  expect(code).toBe(1);
});

deepTest('a mistake in the command is named before anything is sent', async () => {
  const { url, exports } = await cluster();
  const file = write('one.json', ['a']);
  const said = async (...args: string[]): Promise<string> => (await run(['import', ...args, '--url', url])).stderr;
  expect(await said(file, 'none.json')).toBe('There is no file none.json. Nothing was sent.\n');
  expect(await said()).toMatch(/^A file is missing\./);
  expect(await said(file, '--from', url)).toMatch(/^Traces come either from files or from --from URL\./);
  expect(exports).toEqual([]);
});
