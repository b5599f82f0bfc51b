/** Captures a V8 CPU profile, and converts it into a call tree, self times and a flame graph. Idle time is excluded. */
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import type { LocalNode } from '../../src/cli/dev/local-node.ts';

/**
 * The result of the inspector's `Profiler.stop`. Each sample is the ID of the node that ran during the preceding delta.
 */
export interface CpuProfile {
  readonly nodes: readonly ProfileNode[];
  readonly samples: readonly number[];
  readonly timeDeltas: readonly number[];
}

interface ProfileNode {
  readonly id: number;
  readonly callFrame: {
    readonly functionName: string;
    readonly url: string;
    /** Zero-based. */
    readonly lineNumber: number;
  };
  readonly children?: readonly number[];
}

export interface Frame {
  readonly name: string;
  /** Time spent in the function itself, excluding callees. */
  selfUs: number;
  /** `selfUs` plus the `totalUs` of all children. */
  totalUs: number;
  readonly children: Map<string, Frame>;
}

const idleNames = new Set(['(idle)', '(root)']);

/** Functions with the same name and the same caller are merged into one frame. */
export function buildCallTree(profile: CpuProfile, rootDirectory: string): Frame {
  const nodesById = new Map(profile.nodes.map((node) => [node.id, node]));
  const selfUsById = new Map<number, number>();
  for (const [n, id] of profile.samples.entries())
    selfUsById.set(id, (selfUsById.get(id) ?? 0) + (profile.timeDeltas[n] ?? 0));
  const visit = (node: ProfileNode, target: Frame): number => {
    const selfUs = idleNames.has(node.callFrame.functionName) ? 0 : (selfUsById.get(node.id) ?? 0);
    target.selfUs += selfUs;
    let totalUs = selfUs;
    for (const id of node.children ?? []) {
      const child = nodesById.get(id);
      if (child === undefined) continue;
      const name = formatFrameName(child, rootDirectory);
      let frame = target.children.get(name);
      if (frame === undefined) target.children.set(name, (frame = createFrame(name)));
      totalUs += visit(child, frame);
    }
    target.totalUs += totalUs;
    return totalUs;
  };
  const rootFrame = createFrame('all');
  const [rootNode] = profile.nodes;
  if (rootNode !== undefined) visit(rootNode, rootFrame);
  return rootFrame;
}

/** Returns each function's self time, summed over all callers, in descending order. */
export function sumSelfTimes(tree: Frame): [name: string, selfUs: number][] {
  const selfUsByName = new Map<string, number>();
  const visit = (frame: Frame): void => {
    if (frame.selfUs > 0) selfUsByName.set(frame.name, (selfUsByName.get(frame.name) ?? 0) + frame.selfUs);
    for (const child of frame.children.values()) visit(child);
  };
  visit(tree);
  return [...selfUsByName].toSorted((a, b) => b[1] - a[1]);
}

const createFrame = (name: string): Frame => ({ name, selfUs: 0, totalUs: 0, children: new Map() });

/** Returns `function file:line`, with the file relative to the absolute path `rootDirectory`. */
function formatFrameName({ callFrame: { functionName, url, lineNumber } }: ProfileNode, rootDirectory: string): string {
  const name = functionName === '' ? '(anonymous)' : functionName;
  if (url === '') return name;
  return `${name} ${url.replace(`file://${rootDirectory}/`, '')}:${lineNumber + 1}`;
}

/** Frames below this fraction of the total are too narrow to see, and are omitted. Their callers keep their width. */
const minFrameFraction = 0.0002;

/** `[name, totalUs, selfUs, children]`. */
type PackedFrame = [string, number, number, PackedFrame[]];

/** Renders a self-contained HTML flame graph by embedding the call tree in flame-page.html. */
export function renderFlameGraph(tree: Frame, title: string): string {
  const page = readFileSync(join(import.meta.dirname, 'flame-page.html'), 'utf8');
  // Escape `<`, which could otherwise close the enclosing script element.
  const toScriptLiteral = (value: unknown): string => JSON.stringify(value).replaceAll('<', '\\u003c');
  return page
    .replace("'TREE'", () => toScriptLiteral(packFrame(tree, tree.totalUs * minFrameFraction)))
    .replace("'TITLE'", () => toScriptLiteral(title));
}

function packFrame({ name, totalUs, selfUs, children }: Frame, minUs: number): PackedFrame {
  const visible = [...children.values()].filter((child) => child.totalUs >= minUs);
  const sorted = visible.toSorted((a, b) => b.totalUs - a.totalUs);
  return [name, Math.round(totalUs), Math.round(selfUs), sorted.map((child) => packFrame(child, minUs))];
}

// Profiles are captured through V8's inspector, which a node opens on loopback when it receives SIGUSR1.

/** Environment for a node that will be profiled. Port 0 lets several nodes open an inspector at the same time. */
export const inspectorEnvironment = { NODE_OPTIONS: '--inspect-port=127.0.0.1:0' } as const;

/** Profiles the node's main thread while `body` runs. */
export async function captureCpuProfile(node: LocalNode, body: () => Promise<unknown>): Promise<CpuProfile> {
  const line = node.waitForLine('Debugger listening on ');
  await node.kill('SIGUSR1');
  const url = /ws:\S+/.exec(await line)?.[0] ?? '';
  const socket = new WebSocket(url);
  await once(socket, 'open');
  try {
    await callInspector(socket, 1, 'Profiler.enable');
    await callInspector(socket, 2, 'Profiler.setSamplingInterval', { interval: 500 });
    await callInspector(socket, 3, 'Profiler.start');
    await body();
    const { profile } = (await callInspector(socket, 4, 'Profiler.stop')) as { profile: CpuProfile };
    return profile;
  } finally {
    socket.close();
  }
}

async function callInspector(socket: WebSocket, id: number, method: string, params = {}): Promise<unknown> {
  const { promise, resolve, reject } = Promise.withResolvers<unknown>();
  const onMessage = ({ data }: { data: unknown }): void => {
    const response = JSON.parse(String(data)) as { id?: number; result?: unknown; error?: { message: string } };
    if (response.id !== id) return;
    if (response.error === undefined) resolve(response.result);
    else reject(new Error(`the inspector rejected ${method}: ${response.error.message}`));
  };
  const onClose = (): void => reject(new Error(`the inspector closed before responding to ${method}`));
  socket.addEventListener('message', onMessage);
  socket.addEventListener('close', onClose);
  socket.send(JSON.stringify({ id, method, params }));
  try {
    return await promise;
  } finally {
    socket.removeEventListener('message', onMessage);
    socket.removeEventListener('close', onClose);
  }
}
