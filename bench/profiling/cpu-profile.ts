/** Turns V8's CPU profile of one thread into a tree of calls and times by function. In us, without idle time. */
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import type { LocalNode } from '../../cluster/local-node.ts';

/** The result of the inspector's `Profiler.stop`. A sample is the id of the node that ran in the time before it. */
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
    /** From 0. */
    readonly lineNumber: number;
  };
  readonly children?: readonly number[];
}

export interface Frame {
  readonly name: string;
  /** Time in the function itself, without the functions that it calls. */
  selfUs: number;
  /** Time including the functions that it calls: `totalUs = selfUs + sum of the children's totalUs`. */
  totalUs: number;
  readonly children: Map<string, Frame>;
}

const idle = new Set(['(idle)', '(root)']);

/** The tree of calls. Functions with the same name under the same caller are one frame. */
export function callTree(profile: CpuProfile, root: string): Frame {
  const byId = new Map(profile.nodes.map((node) => [node.id, node]));
  const self = new Map<number, number>();
  for (const [n, id] of profile.samples.entries()) self.set(id, (self.get(id) ?? 0) + (profile.timeDeltas[n] ?? 0));
  const visit = (node: ProfileNode, into: Frame): number => {
    const selfUs = idle.has(node.callFrame.functionName) ? 0 : (self.get(node.id) ?? 0);
    into.selfUs += selfUs;
    let totalUs = selfUs;
    for (const id of node.children ?? []) {
      const child = byId.get(id);
      if (child === undefined) continue;
      const name = nameOf(child, root);
      let frame = into.children.get(name);
      if (frame === undefined) into.children.set(name, (frame = newFrame(name)));
      totalUs += visit(child, frame);
    }
    into.totalUs += totalUs;
    return totalUs;
  };
  const all = newFrame('all');
  const [first] = profile.nodes;
  if (first !== undefined) visit(first, all);
  return all;
}

/** Self time of each function over all its callers, largest first. */
export function selfTimes(tree: Frame): [name: string, selfUs: number][] {
  const times = new Map<string, number>();
  const visit = (frame: Frame): void => {
    if (frame.selfUs > 0) times.set(frame.name, (times.get(frame.name) ?? 0) + frame.selfUs);
    for (const child of frame.children.values()) visit(child);
  };
  visit(tree);
  return [...times].toSorted((a, b) => b[1] - a[1]);
}

const newFrame = (name: string): Frame => ({ name, selfUs: 0, totalUs: 0, children: new Map() });

/** `function file:line`, with the file relative to `root`, an absolute folder. */
function nameOf({ callFrame: { functionName, url, lineNumber } }: ProfileNode, root: string): string {
  const name = functionName === '' ? '(anonymous)' : functionName;
  if (url === '') return name;
  return `${name} ${url.replace(`file://${root}/`, '')}:${lineNumber + 1}`;
}

/** Frames below this share of the whole are too narrow to see, and are left out. Their callers keep their width. */
const shareMin = 0.0002;

/** `[name, total, self, children]`, times in us. */
type Packed = [string, number, number, Packed[]];

/** Makes a flame graph from a call tree: flame-page.html with the data put in. It needs no other files. */
export function flamePage(tree: Frame, title: string): string {
  const page = readFileSync(join(import.meta.dirname, 'flame-page.html'), 'utf8');
  // A `<` in the data could end the script that contains it.
  const inScript = (value: unknown): string => JSON.stringify(value).replaceAll('<', '\\u003c');
  return page
    .replace("'TREE'", () => inScript(pack(tree, tree.totalUs * shareMin)))
    .replace("'TITLE'", () => inScript(title));
}

function pack({ name, totalUs, selfUs, children }: Frame, leastUs: number): Packed {
  const wide = [...children.values()].filter((child) => child.totalUs >= leastUs);
  const sorted = wide.toSorted((a, b) => b.totalUs - a.totalUs);
  return [name, Math.round(totalUs), Math.round(selfUs), sorted.map((child) => pack(child, leastUs))];
}

// Takes a CPU profile of a running node through V8's inspector, which the node opens on loopback when it gets SIGUSR1.

/** Environment of a node to be profiled. The inspector uses a free port, because several nodes may open one. */
export const inspectable = { NODE_OPTIONS: '--inspect-port=127.0.0.1:0' } as const;

/** Profiles the node's main thread while `body` runs. */
export async function profileOf(node: LocalNode, body: () => Promise<void>): Promise<CpuProfile> {
  const line = node.waitForLine('Debugger listening on ');
  await node.kill('SIGUSR1');
  const url = /ws:\S+/.exec(await line)?.[0] ?? '';
  const socket = new WebSocket(url);
  await once(socket, 'open');
  try {
    await ask(socket, 1, 'Profiler.enable');
    await ask(socket, 2, 'Profiler.setSamplingInterval', { interval: 500 });
    await ask(socket, 3, 'Profiler.start');
    await body();
    const { profile } = (await ask(socket, 4, 'Profiler.stop')) as { profile: CpuProfile };
    return profile;
  } finally {
    socket.close();
  }
}

async function ask(socket: WebSocket, id: number, method: string, params = {}): Promise<unknown> {
  const { promise, resolve, reject } = Promise.withResolvers<unknown>();
  const onMessage = ({ data }: { data: unknown }): void => {
    const answer = JSON.parse(String(data)) as { id?: number; result?: unknown; error?: { message: string } };
    if (answer.id !== id) return;
    if (answer.error === undefined) resolve(answer.result);
    else reject(new Error(`the inspector refused ${method}: ${answer.error.message}`));
  };
  const onClose = (): void => reject(new Error(`the inspector closed before it answered ${method}`));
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
