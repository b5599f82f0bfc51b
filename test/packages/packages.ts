/** The packages that `make test-packages` builds into dist/, and the smoke test that each must pass. */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, onTestFinished } from 'vitest';
import { createSmallExport } from '../support/otlp-workload.ts';
import { GrpcClient } from '../support/grpc-client.ts';
import { eventually } from '../support/quorate-client.ts';
import { SeededRandom } from '../support/seeded-random.ts';
import { version } from '../../src/common/version.ts';
import { BootstrapProcess, findFreeBasePort } from '../system/bootstrap-process.ts';

export const distDir = join(import.meta.dirname, '../../dist');
export const npmPackage = join(distDir, `quorate-${version}.tgz`);

/** Creates a directory outside the checkout, which is removed when the test ends. */
export function createTempDirectory(): string {
  const directory = mkdtempSync(join(tmpdir(), 'quorate-package-'));
  onTestFinished(() => rmSync(directory, { recursive: true, force: true }));
  return directory;
}

/**
 * Checks that `quorate dev` starts three nodes that accept exports over HTTP and gRPC, serve them from another node,
 * serve the web UI and the manual, and exit on Ctrl-C. `environment` is the program's entire environment.
 */
export async function runSmokeTest(program: string, environment: Readonly<Record<string, string>>): Promise<void> {
  const basePort = await findFreeBasePort();
  const dataDir = createTempDirectory();
  const devProcess = new BootstrapProcess(
    ['dev', '--base-port', String(basePort), '--data', dataDir],
    environment,
    program,
    {},
  );
  onTestFinished(async () => void (await devProcess.stop()));
  await devProcess.waitForOutput(/Three nodes are running/);
  const urls = [1, 11, 21].map((offset) => `http://127.0.0.1:${basePort + offset}`);
  expect(devProcess.output).toContain(`Web UI    http://localhost:${basePort + 1}/\n`);
  const nodePids = devProcess.nodePids;
  expect(nodePids).toHaveLength(3);

  const [httpExport, grpcExport] = [7, 8].map((seed) => createSmallExport(new SeededRandom(seed), { spans: 3 }));
  if (httpExport === undefined || grpcExport === undefined) throw new Error('no exports');
  const headers = { 'content-type': 'application/x-protobuf' };
  expect((await fetch(`${urls[0]}/v1/traces`, { method: 'POST', headers, body: httpExport.body })).status).toBe(200);
  const grpcClient = new GrpcClient(`127.0.0.1:${basePort + 10}`);
  expect(await grpcClient.export(grpcExport.body)).toMatchObject({ code: 0 });
  grpcClient.close();
  for (const { traceId, spanIds } of [httpExport, grpcExport]) {
    const trace = await (await fetch(`${urls[2]}/api/v1/traces/${traceId}`)).text();
    for (const id of spanIds) expect(trace).toContain(id);
  }
  const searchResults = await (await fetch(`${urls[1]}/api/v1/traces`)).text();
  for (const { traceId } of [httpExport, grpcExport]) expect(searchResults).toContain(traceId);

  const page = await (await fetch(`${urls[0]}/ui/`)).text();
  const [, script = ''] = /<script[^>]* src="([^"]+)"/.exec(page) ?? [];
  expect((await fetch(new URL(script, `${urls[0]}/ui/`))).headers.get('content-type')).toContain('text/javascript');
  for (const file of ['holds.html', 'assets/manual.js', 'assets/sections.js'])
    expect((await fetch(`${urls[0]}/ui/docs/${file}`)).status, file).toBe(200);

  expect(await devProcess.stop()).toBe(0);
  await eventually('all processes to exit', async () => nodePids.every((pid) => !isRunning(pid)));
}

export function isRunning(pid: number): boolean {
  try {
    process.kill(pid, 0);
    return true;
  } catch {
    return false;
  }
}
