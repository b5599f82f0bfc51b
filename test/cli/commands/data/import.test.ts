/** Runs `quorate import` as a user would, including resuming after an interruption and waiting for a busy cluster. */
import { execFile, spawn } from 'node:child_process';
import { once } from 'node:events';
import {
  chmodSync,
  mkdirSync,
  mkdtempSync,
  readFileSync,
  readdirSync,
  statSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs';
import { createServer, type Server } from 'node:http';
import type { AddressInfo } from 'node:net';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { afterAll, beforeEach, expect, onTestFinished, test, vi } from 'vitest';
import { ImportRun } from '../../../../src/cli/import/import-run.ts';
import { SourceClient } from '../../../../src/cli/import/source-client.ts';
import { SourceReader } from '../../../../src/cli/import/source-reader.ts';
import { hourMs } from '../../../../src/common/units.ts';
import { decodeTrace } from '../../../../src/otlp/read-trace.ts';
import { encodeExportResponse } from '../../../../src/otlp/responses.ts';
import { deepTest } from '../../../support/depth.ts';
import { createCleanEnvironment, quorateExecutable, runCli } from '../../run-quorate.ts';
import { createTestDirectory } from '../../../support/fixtures.ts';
import { withVersion } from '../../mock-version.ts';

const directory = createTestDirectory('import', afterAll);
let stateDirectory: string;
beforeEach(() => {
  stateDirectory = mkdtempSync(join(directory, 'state-'));
});

interface MockCluster {
  readonly url: string;
  readonly server: Server;
  /** The span names of each export. */
  readonly exports: string[][];
}

/**
 * Starts a cluster that rejects every span named `odd`. `getStatus` returns the HTTP status for each export, or null to
 * never respond.
 */
async function startMockCluster(
  getStatus: (exportIndex: number) => number | null = () => 200,
  clusterId = 'c1',
): Promise<MockCluster> {
  const exports: string[][] = [];
  const server = createServer(
    withVersion((request, response) => {
      const chunks: Buffer[] = [];
      request.on('data', (chunk: Buffer) => chunks.push(chunk));
      request.on('end', () => {
        if (request.url === '/api/v1/cluster') return response.end(JSON.stringify({ clusterId }));
        if (request.url === '/api/v1/tenants') return response.end(JSON.stringify({ selected: ['default'] }));
        const status = getStatus(exports.length);
        const names = decodeTrace(Buffer.concat(chunks)).map(({ name }) => name);
        exports.push(status === 200 ? names : []);
        if (status === null) return response;
        const isOdd = names.includes('odd');
        response.writeHead(status, { 'content-type': 'application/x-protobuf' });
        return response.end(
          encodeExportResponse('protobuf', { rejectedSpans: isOdd ? 1 : 0, message: isOdd ? 'span 7: it is odd' : '' }),
        );
      });
    }),
  );
  server.listen(0, '127.0.0.1');
  await once(server, 'listening');
  onTestFinished(() => server.close().closeAllConnections());
  return { url: `http://127.0.0.1:${(server.address() as AddressInfo).port}`, server, exports };
}

/** Writes one line per span. Each line is a separate export. */
function writeExportFile(name: string, spans: readonly string[], padding = 0): string {
  const path = join(directory, name);
  const lines = spans.map((span, index) => {
    const ids = {
      traceId: (index + 1).toString(16).padStart(32, '0'),
      spanId: (index + 1).toString(16).padStart(16, '0'),
    };
    const attributes = [{ key: 'padding', value: { stringValue: 'x'.repeat(padding) } }];
    return JSON.stringify({ resourceSpans: [{ scopeSpans: [{ spans: [{ ...ids, name: span, attributes }] }] }] });
  });
  writeFileSync(path, `${lines.join('\n')}\n`);
  return path;
}

const names = Array.from({ length: 12 }, (_, index) => `s${index}`);
/** Makes the spans large enough that the import sends them in several requests. */
const largePadding = 600_000;

test('a killed import resumes from its checkpoint, but sends everything to a different cluster', async () => {
  const file = writeExportFile('killed.json', names, largePadding);
  const stalled = await startMockCluster((exportIndex) => (exportIndex < 2 ? 200 : null));
  const env = { ...createCleanEnvironment(), XDG_STATE_HOME: stateDirectory };
  const child = spawn(quorateExecutable, ['import', file, '--url', stalled.url], { env, stdio: 'ignore' });
  // The first acknowledgement is checkpointed while the import waits for the next ones.
  await expect.poll(() => stalled.exports.length >= 5 && listCheckpoints().length).toBe(1);
  child.kill('SIGKILL');
  await once(child, 'close');

  const [sameCluster, otherCluster] = [await startMockCluster(), await startMockCluster(() => 200, 'c2')];
  const resumed = await runCli(['import', file, '--url', sameCluster.url], { XDG_STATE_HOME: stateDirectory });
  expect(resumed).toMatchObject({ code: 0, stderr: '' });
  expect(resumed.stdout).toMatch(/sent before the import was interrupted\.\n$/);
  expect(sameCluster.exports.flat()).not.toContain('s0');
  expect(new Set([...stalled.exports.flat(), ...sameCluster.exports.flat()])).toEqual(new Set(names));
  expect(listCheckpoints()).toEqual([]);
  const full = await runCli(['import', file, '--url', otherCluster.url], { XDG_STATE_HOME: stateDirectory });
  expect(full.stdout).toBe(`Sent 12 spans from 12 traces to ${otherCluster.url}.\n`);
});
const listCheckpoints = (): string[] => {
  try {
    return readdirSync(join(stateDirectory, 'quorate/imports')).filter((name) => name.endsWith('.json'));
  } catch {
    return [];
  }
};

test('resends a replaced file in full, and only the new part of a file that has grown', async () => {
  vi.stubEnv('XDG_STATE_HOME', stateDirectory);
  onTestFinished(() => void vi.unstubAllEnvs());
  const { url, exports } = await startMockCluster();
  /** Runs an import that stops before its final cleanup, and returns the spans that it sent. */
  const importSpans = async (spans: readonly string[]): Promise<string[]> => {
    exports.length = 0;
    const path = writeExportFile('changing.json', spans);
    const { size: bytes, mtimeMs: changedAtMs } = statSync(path);
    await new ImportRun(url, 'c1').importFiles([{ path, bytes, changedAtMs, isFile: true }]);
    return exports.flat();
  };
  expect(await importSpans(['a', 'b', 'c'])).toEqual(['a', 'b', 'c']);
  expect(await importSpans(['a', 'b', 'c', 'd', 'e'])).toEqual(['d', 'e']);
  expect(await importSpans(['a', 'b'])).toEqual(['a', 'b']);
  expect(await importSpans(['x', 'y', 'z'])).toEqual(['x', 'y', 'z']);
});

test('a resumed import fails if the interrupted run skipped an unreadable line', async () => {
  vi.stubEnv('XDG_STATE_HOME', stateDirectory);
  const { url } = await startMockCluster();
  const path = writeExportFile('damaged.json', ['a', 'b']);
  writeFileSync(path, `{"name":"no trace"}\n${readFileSync(path, 'utf8')}`);
  const { size: bytes, mtimeMs: changedAtMs } = statSync(path);
  vi.spyOn(process.stderr, 'write').mockReturnValue(true);
  await new ImportRun(url, 'c1').importFiles([{ path, bytes, changedAtMs, isFile: true }]);
  const { code, stdout } = await runCli(['import', path, '--url', url], { XDG_STATE_HOME: stateDirectory });
  expect([code, stdout]).toEqual([1, expect.stringContaining('interrupted import skipped')]);
});

test('waits for a busy cluster, and reports rejected spans and unreadable files', async () => {
  const { url, exports } = await startMockCluster((exportIndex) => (exportIndex < 2 ? 503 : 200));
  const good = writeExportFile('good.json', ['a', 'odd', 'b']);
  const bad = join(directory, 'bad.json');
  writeFileSync(bad, '{"resourceSpans":[{"reso');
  const { code, stdout, stderr } = await runCli(['import', bad, good, '--url', url], {
    XDG_STATE_HOME: stateDirectory,
  });
  expect(exports.flat()).toEqual(['a', 'odd', 'b']);
  expect(stdout).toBe(`Sent 2 spans from 3 traces to ${url}.\nRejected: 1 span, because it is odd.\n`);
  expect(stderr).toBe(
    `${bad}, line 1: the file ends in the middle of a value.\n${url} returned 503; retrying automatically\n`,
  );
  expect(code).toBe(1);
});

deepTest('reports a usage error before sending anything', async () => {
  const { url, exports } = await startMockCluster();
  const file = writeExportFile('one.json', ['a']);
  const getStderr = async (...args: string[]): Promise<string> =>
    (await runCli(['import', ...args, '--url', url])).stderr;
  expect(await getStderr(file, 'none.json')).toBe('file none.json not found; nothing was imported\n');
  expect(await getStderr()).toMatch(/^a file or --from is required/);
  expect(await getStderr(file, '--from', url)).toMatch(/^file arguments cannot be combined with --from/);
  expect(exports).toEqual([]);
});

deepTest('fails if a subdirectory other than lost+found is unreadable', async () => {
  const { url } = await startMockCluster();
  const locked = join(directory, 'tree/locked');
  mkdirSync(locked, { recursive: true });
  writeExportFile('tree/a.json', ['a']);
  chmodSync(locked, 0);
  onTestFinished(() => chmodSync(locked, 0o700));
  // These capabilities let root ignore file permissions.
  const wrapper = process.getuid?.() === 0 ? ['setpriv', '--bounding-set=-dac_override,-dac_read_search'] : [];
  const args = [...wrapper, quorateExecutable, 'import', join(directory, 'tree'), '--url', url];
  const runImport = () =>
    promisify(execFile)('env', args, {
      env: { ...createCleanEnvironment(), XDG_STATE_HOME: stateDirectory },
    });
  await expect(runImport()).rejects.toMatchObject({ code: 1, stderr: expect.stringContaining(locked) });

  const lostAndFound = join(directory, 'tree/lost+found');
  chmodSync(locked, 0o700);
  mkdirSync(lostAndFound, { mode: 0 });
  onTestFinished(() => chmodSync(lostAndFound, 0o700));
  expect((await runImport()).stdout).toContain('Sent 1 span');
});

test('follows symbolic links to directories, and imports each directory once', async () => {
  const { url, exports } = await startMockCluster();
  const root = join(directory, 'links');
  for (const name of ['links', 'volume']) {
    mkdirSync(join(directory, name));
    writeExportFile(`${name}/spans.json`, [name]);
  }
  for (const [name, target] of Object.entries({ old: '../volume', alias: 'old', cycle: '.', dangling: 'none' }))
    symlinkSync(target, join(root, name));
  const { code } = await runCli(['import', root, '--url', url], { XDG_STATE_HOME: stateDirectory });
  expect([code, exports.flat().toSorted()]).toEqual([0, ['links', 'volume']]);
});

test('reports an invalid span in a request that must be split', async () => {
  const { url } = await startMockCluster();
  const path = writeExportFile('split.json', ['a'], 5_000_000);
  writeFileSync(path, readFileSync(path, 'utf8').replace(/"spanId":"\d+"/, `"spanId":"${'0'.repeat(16)}"`));
  const { code, stdout } = await runCli(['import', path, '--url', url], { XDG_STATE_HOME: stateDirectory });
  expect([code, stdout]).toEqual([1, expect.stringContaining('Rejected: 1 span')]);
});

/**
 * Starts a Zipkin whose only traces are 20 in a single millisecond, so the import cannot tell whether a result limit
 * hides more. Searches that end before `failsBeforeMs` return 404.
 */
async function startLimitedZipkin(): Promise<{ readonly url: string; failsBeforeMs: number }> {
  const burstMs = Date.now() - 2 * hourMs;
  const burst = Array.from({ length: 20 }, (_, index) => [{ traceId: `${index + 1}`, id: '1', timestamp: 1 }]);
  const server = createServer((request, response) => {
    const { pathname, searchParams } = new URL(request.url ?? '', 'http://x');
    const [endMs, lookbackMs] = [Number(searchParams.get('endTs')), Number(searchParams.get('lookback'))];
    if (pathname === '/api/v2/services') return response.end('[]');
    if (pathname !== '/api/v2/traces' || endMs < zipkin.failsBeforeMs) return response.writeHead(404).end();
    return response.end(JSON.stringify(endMs - lookbackMs < burstMs && burstMs <= endMs ? burst : []));
  });
  await once(server.listen(0, '127.0.0.1'), 'listening');
  onTestFinished(() => server.close().closeAllConnections());
  const zipkin = { url: `http://127.0.0.1:${(server.address() as AddressInfo).port}`, failsBeforeMs: 0 };
  return zipkin;
}

test.each([false, true])('warns that Zipkin may have truncated a result (resumed: %s)', async (isResumed) => {
  vi.stubEnv('XDG_STATE_HOME', stateDirectory);
  const [{ url }, zipkin] = [await startMockCluster(), await startLimitedZipkin()];
  const importFromZipkin = async (importRun: ImportRun): Promise<void> =>
    importRun.importFromServer(await SourceReader.open(new SourceClient(zipkin.url, {}, 0)), zipkin.url, 24 * hourMs);
  const stderr = vi.spyOn(process.stderr, 'write').mockReturnValue(true);
  onTestFinished(() => stderr.mockRestore());
  if (isResumed) {
    const interruptedRun = new ImportRun(url, 'c1');
    zipkin.failsBeforeMs = Date.now() - 12 * hourMs;
    await expect(importFromZipkin(interruptedRun)).rejects.toThrow('404');
    interruptedRun.saveCheckpoints();
    zipkin.failsBeforeMs = 0;
  }
  stderr.mockClear();
  await importFromZipkin(new ImportRun(url, 'c1'));
  expect(stderr.mock.calls).toEqual([[expect.stringMatching(/^Warning: Zipkin returned only 20 traces/)]]);
});
