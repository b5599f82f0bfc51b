/** Reads a stream of server-sent events, from one node after the other: any of them goes on where the one before ended. */
import { limits } from '../../common/limits.ts';
import { readServerSentEvents } from '../../common/server-sent-events.ts';
import { requestCluster } from './ask-cluster.ts';
import { CommandError } from '../command.ts';
import { openAnswer, ApiRequestError } from './fetch-json.ts';
import { queryString, type SearchParameters } from './trace-pages.ts';

/** A node that is silent for longer is gone: it sends something at least every `eventSilenceMs`. */
const silenceMs = limits.eventSilenceMs + 5_000;
const retryMs = 500;

/**
 * The values that the nodes send. Never ends. `told` gets a sentence when another node goes on, or when something was missed.
 * Throws CommandError if the first node does not begin, or if a node refuses.
 */
export async function* followStream(
  url: string,
  path: string,
  parameters: SearchParameters,
  told: (message: string) => void,
): AsyncGenerator<unknown, void, void> {
  const nodes = await nodesFrom(url);
  let after: string | null = null;
  let isBroken = false;
  for (let turn = 0; ; turn += 1) {
    const node = nodes[turn % nodes.length] ?? url;
    const request = new AbortController();
    const silence = setTimeout(() => request.abort(), silenceMs);
    try {
      const asked = `${path}${queryString({ ...parameters, after })}`;
      const { body } = await openAnswer(node, asked, { accept: 'text/event-stream', signal: request.signal });
      if (isBroken) told(`Reading on from ${node}.`);
      isBroken = false;
      if (body !== null)
        for await (const { id, data } of readServerSentEvents(body)) {
          silence.refresh();
          after = id;
          if (data !== null) yield JSON.parse(data) as unknown;
        }
    } catch (error) {
      const code = error instanceof ApiRequestError ? error.said.code : null;
      if (code === 'expired') {
        told('Some traces have expired meanwhile and are left out.');
        after = null;
      } else if (after === null || (error instanceof ApiRequestError && !isPassing(code))) throw error;
    } finally {
      clearTimeout(silence);
      request.abort();
    }
    if (!isBroken) told(`The connection to ${node} broke.`);
    isBroken = true;
    await new Promise((resolve) => setTimeout(resolve, retryMs));
  }
}

const isPassing = (code: unknown): boolean => code === 'not-ready' || code === 'unavailable' || code === 'overloaded';

/** This node first, and then all others. */
async function nodesFrom(url: string): Promise<string[]> {
  try {
    const { id, members } = await requestCluster(url);
    return [url, ...members.flatMap((member) => (member.id === id || member.http === null ? [] : [member.http]))];
  } catch (error) {
    if (error instanceof CommandError) return [url];
    throw error;
  }
}
