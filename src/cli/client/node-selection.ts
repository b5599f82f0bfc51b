/**
 * Selects one of the nodes that `--url` lists. Selection sends only health probes, and a command then sends its requests
 * to the selected node. A change is therefore never sent to a second node, which could apply it again. Only callers
 * whose requests are safe to repeat select another node after a failure.
 */
import { toError } from '../../common/errors.ts';
import { printWarning } from '../command.ts';
import { getNodeUrls, getTlsOptions } from './credentials.ts';

/** If a node has not responded within this time, the next one is probed as well. */
const staggerMs = 500;
const probeTimeoutMs = 5_000;

/** A `leaderless` node is ready in `ap` mode, but may be cut off from a cluster that has since removed it. */
const statesByPreference = ['ready', 'leaderless', 'not-ready'] as const;

type ProbeResult = { readonly url: string } & (
  | { readonly state: (typeof statesByPreference)[number] }
  | { readonly state: 'unreachable'; readonly reason: string }
);

/**
 * Returns the first node that is ready, or else the first that responds, because some commands must work without a
 * quorum. If none responds, it warns, and returns the first. A single URL is returned without a probe.
 */
export async function selectNode(urls: readonly string[]): Promise<string> {
  const [firstUrl = ''] = urls;
  if (urls.length === 1) return firstUrl;
  const results = await probeUntilReady(urls);
  const selected = statesByPreference.flatMap((preferred) => results.filter(({ state }) => state === preferred))[0];
  if (selected !== undefined) return selected.url;
  const failures = results.flatMap((result) => ('reason' in result ? [`${result.url} (${result.reason})`] : []));
  printWarning(`no node in --url responded: ${failures.join(', ')}`);
  return firstUrl;
}

/** Selects a node for repeating a request that failed at `failedUrl`, which is tried last. */
export const selectNextNode = (failedUrl: string): Promise<string> =>
  selectNode([...getNodeUrls().filter((url) => url !== failedUrl), failedUrl]);

/** Returns the result of the first node that is ready, or else the results of all nodes. */
async function probeUntilReady(urls: readonly string[]): Promise<readonly ProbeResult[]> {
  const controller = new AbortController();
  const ready = Promise.withResolvers<readonly ProbeResult[]>();
  const probes: Promise<ProbeResult>[] = [];
  try {
    for (const url of urls) {
      const probe = probeNode(url, controller.signal);
      probes.push(probe);
      const finished = probe.then((result) => (result.state === 'ready' ? ready.resolve([result]) : undefined));
      const stagger = new Promise<void>((resolve) => setTimeout(resolve, staggerMs).unref());
      const results = await Promise.race([ready.promise, finished, stagger]);
      if (results !== undefined) return results;
    }
    return await Promise.race([ready.promise, Promise.all(probes)]);
  } finally {
    controller.abort();
  }
}

/** Does not use `fetch`, whose connection attempt outlasts an abort, and would delay the exit of the command. */
async function probeNode(url: string, signal: AbortSignal): Promise<ProbeResult> {
  const { get } = await (/^https:/i.test(url) ? import('node:https') : import('node:http'));
  const options = {
    ...(await getTlsOptions()),
    signal: AbortSignal.any([signal, AbortSignal.timeout(probeTimeoutMs)]),
  };
  return new Promise((resolve) => {
    get(`${url}/readyz`, options, (response) => {
      response.destroy();
      const { statusCode, headers } = response;
      // A proxy reports an unreachable node with an error page of its own.
      const isFromNode = headers['content-type']?.startsWith('application/json') === true;
      if (statusCode === 200) resolve({ url, state: 'quorate-leaderless' in headers ? 'leaderless' : 'ready' });
      else
        resolve(isFromNode ? { url, state: 'not-ready' } : { url, state: 'unreachable', reason: `HTTP ${statusCode}` });
    }).on('error', (error: NodeJS.ErrnoException) => {
      const reason = error.name === 'AbortError' ? 'timed out' : (error.code ?? toError(error).message);
      resolve({ url, state: 'unreachable', reason });
    });
  });
}
