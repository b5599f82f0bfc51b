/**
 * RPC between a node and an archive worker process. The worker starts on the first request and stops after a minute
 * without any. If it dies, its pending requests fail and the next request starts a new one.
 */
import { type ChildProcess, fork } from 'node:child_process';
import {
  type ArchiveEvent,
  ArchiveFileError,
  type ArchiveListener,
  type FileFault,
  listSkippedFiles,
} from '../../common/archive-faults.ts';
import { type ErrorCode, toError, QuorateError } from '../../common/errors.ts';
import { PendingRequestTable } from '../../platform/pending-requests.ts';
import { noFastApiCallsFlag } from '../../platform/real/fast-api-calls.ts';
import { closeInheritedFiles } from './inherited-files.ts';

type MessageToWorker<Request> =
  | { readonly kind: 'request'; readonly id: number; readonly request: Request }
  | { readonly kind: 'cancel'; readonly id: number }
  /** The response to `pull`. */
  | { readonly kind: 'input'; readonly id: number; readonly input: unknown };

type MessageFromWorker<Source> =
  | { readonly kind: 'result'; readonly id: number; readonly result: unknown }
  | {
      readonly kind: 'error';
      readonly id: number;
      readonly code: ErrorCode;
      readonly message: string;
      /** Empty unless faulty files caused the error. */
      readonly faults: readonly FileFault[];
    }
  /** Requests more input for a running request. */
  | { readonly kind: 'pull'; readonly id: number; readonly source: Source }
  | { readonly kind: 'event'; readonly event: ArchiveEvent }
  /** The worker cannot continue, and must be stopped. */
  | { readonly kind: 'fatal'; readonly reason: string };

export interface WorkerClientOptions {
  readonly entryPoint: URL;
  /** Evaluated each time a process starts. */
  readonly getArgs: () => string[];
  readonly nodeFlags: readonly string[];
  /** Converts an error that the worker reported, unless faulty files caused it. */
  readonly toRequestError: (code: ErrorCode, message: string) => Error;
  /** Creates the error for requests that were pending when the process ended. */
  readonly toExitError: (reason: string) => Error;
  /** Called if the process fails or exits without having been stopped, before another one can start. */
  readonly onCrash?: (() => void) | undefined;
}

interface RequestOptions<Source> {
  /** Aborts the signal in the worker. The request still settles with the worker's response. */
  readonly signal?: AbortSignal | undefined;
  /** Serves the worker's `pull` calls. If it rejects, so does the request, and the process is stopped. */
  readonly readInput?: ((source: Source) => Promise<unknown>) | undefined;
}

const idleTimeoutMs = 60_000;
/**
 * Most tasks need less than 96 MiB, but a row group that is full of small attributes or distinct resources needs
 * several times as much. The first flag allows for that, and the others stop V8 from filling the headroom with garbage.
 */
const heapFlags = ['--max-old-space-size=1024', '--initial-old-space-size=48', '--heap-growing-percent=30'];

/** The node's end of the connection. */
export class WorkerClient<Request, Source = never> {
  listener: ArchiveListener | null = null;
  readonly #options: WorkerClientOptions;
  readonly #pendingRequests = new PendingRequestTable<RequestOptions<Source>>();
  #child: ChildProcess | null = null;
  #idleTimer: NodeJS.Timeout | undefined;

  constructor(options: WorkerClientOptions) {
    this.#options = options;
  }

  get isIdle(): boolean {
    return this.#pendingRequests.size === 0;
  }

  request<Result>(request: Request, options: RequestOptions<Source> = {}): Promise<Result> {
    const child = (this.#child ??= this.#start());
    clearTimeout(this.#idleTimer);
    return this.#pendingRequests.add((id) => {
      options.signal?.addEventListener('abort', () => {
        if (this.#pendingRequests.get(id) !== undefined && child.connected) this.#send(child, { kind: 'cancel', id });
      });
      this.#send(child, { kind: 'request', id, request });
    }, options);
  }

  /** Fails the pending requests and disconnects the process. Resolves when it has exited. */
  async stop(reason = 'this node is stopping'): Promise<void> {
    const child = this.#child;
    if (child === null) return;
    const exitPromise = new Promise((resolve) => child.once('exit', resolve));
    this.#detach(child, reason);
    child.disconnect();
    await exitPromise;
  }

  #start(): ChildProcess {
    const { entryPoint, getArgs, nodeFlags } = this.#options;
    const child = fork(entryPoint, getArgs(), {
      serialization: 'advanced',
      execArgv: [noFastApiCallsFlag, ...heapFlags, ...nodeFlags],
    });
    child.on('message', (message: MessageFromWorker<Source>) => this.#receive(child, message));
    const onLost = (reason: string): void => {
      if (child === this.#child) this.#options.onCrash?.();
      this.#detach(child, reason);
    };
    // Use `on` rather than `once`: after a failed fork, every `send` emits an error too, and an unhandled error would
    // crash the node.
    child.on('error', ({ message }) => onLost(message));
    child.once('exit', (code, signal) => onLost(signal ?? `exit code ${code}`));
    return child;
  }

  #send(child: ChildProcess, message: MessageToWorker<Request>): void {
    child.send(message);
  }

  #receive(child: ChildProcess, message: MessageFromWorker<Source>): void {
    if (message.kind === 'event') return this.listener?.(message.event);
    if (message.kind === 'fatal') return void (child === this.#child && this.stop(message.reason));
    if (message.kind === 'pull') return void this.#sendInput(child, message.id, message.source);
    const request = this.#pendingRequests.remove(message.id);
    if (request === undefined) return;
    if (message.kind === 'result') request.resolve(message.result);
    else if (message.faults.length > 0) request.reject(new ArchiveFileError(message.faults));
    else request.reject(this.#options.toRequestError(message.code, message.message));
    if (this.isIdle) this.#idleTimer = setTimeout(() => void this.stop(), idleTimeoutMs).unref();
  }

  async #sendInput(child: ChildProcess, id: number, source: Source): Promise<void> {
    try {
      const input = await this.#pendingRequests.get(id)?.context.readInput?.(source);
      if (this.#pendingRequests.get(id) !== undefined) this.#send(child, { kind: 'input', id, input });
    } catch (error) {
      this.#pendingRequests.remove(id)?.reject(toError(error));
      // Stop the worker, which would otherwise wait for its input forever.
      if (child === this.#child) void this.stop('failed to read the log');
    }
  }

  #detach(child: ChildProcess, reason: string): void {
    if (child !== this.#child) return;
    this.#child = null;
    clearTimeout(this.#idleTimer);
    this.#pendingRequests.rejectAll(this.#options.toExitError(reason));
  }
}

export interface RequestContext<Source = never> {
  /** Aborted when the node cancels the request or disconnects. */
  readonly signal: AbortSignal;
  /** Resolves with the result of the client's `readInput`. Only one call may be outstanding. */
  readonly pull: (source: Source) => Promise<unknown>;
}

type RequestHandler<Request, Source> = (request: Request, context: RequestContext<Source>) => Promise<unknown>;

/** The worker's end of the connection. `onDisconnect` must clean up and let the process exit. */
export function serveRequests<Request, Source = never>(
  handle: RequestHandler<Request, Source>,
  onDisconnect: () => void,
): void {
  closeInheritedFiles();
  const runningRequests = new Map<number, AbortController>();
  const inputWaiters = new Map<number, (input: unknown) => void>();

  async function respond(id: number, request: Request): Promise<void> {
    const controller = new AbortController();
    runningRequests.set(id, controller);
    const pull = (source: Source): Promise<unknown> =>
      new Promise((resolve) => {
        inputWaiters.set(id, resolve);
        sendToNode({ kind: 'pull', id, source });
      });
    try {
      sendToNode({ kind: 'result', id, result: await handle(request, { signal: controller.signal, pull }) });
    } catch (error) {
      const code = error instanceof QuorateError ? error.code : 'unavailable';
      sendToNode({ kind: 'error', id, code, message: toError(error).message, faults: listSkippedFiles(error) });
    }
    runningRequests.delete(id);
    inputWaiters.delete(id);
  }

  process.on('message', (message: MessageToWorker<Request>) => {
    if (message.kind === 'request') void respond(message.id, message.request);
    else if (message.kind === 'cancel') runningRequests.get(message.id)?.abort();
    else inputWaiters.get(message.id)?.(message.input);
  });
  // Ctrl-C and systemd signal the whole process group. A worker exits only with its node, so that it can clean up.
  for (const signal of ['SIGINT', 'SIGTERM', 'SIGHUP']) process.on(signal, () => undefined);
  process.once('disconnect', () => {
    onDisconnect();
    for (const controller of runningRequests.values()) controller.abort();
  });
}

/** Passes an event from the worker to the client's listener. */
export const emitEvent: ArchiveListener = (event) => sendToNode({ kind: 'event', event });

/** Asks the node to stop this worker, and to fail its pending requests with `reason`. */
export function reportFatalError(reason: string): void {
  if (!process.connected) process.exit(1);
  sendToNode({ kind: 'fatal', reason });
}

function sendToNode(message: MessageFromWorker<unknown>): void {
  // The callback swallows the error that occurs if the node exits during the send. The `disconnect` event then stops
  // the worker.
  if (process.connected) process.send?.(message, undefined, undefined, () => undefined);
}
