/** Reads a stream of server-sent events, with failover: any node can resume the stream after the last event ID. */
import { limits } from '../../common/limits.ts';
import { readServerSentEvents } from '../../common/server-sent-events.ts';
import { fetchClusterStatus } from './cluster-api.ts';
import { CommandError } from '../command.ts';
import { getNodeUrls } from './credentials.ts';
import { openResponse, ApiRequestError, hasErrorCode } from './fetch-json.ts';
import { formatQueryString, type SearchParameters } from './trace-pages.ts';

/** A node sends data at least every `eventSilenceMs`, so one that is silent for longer is considered down. */
const idleTimeoutMs = limits.eventSilenceMs + 5_000;
const retryDelayMs = 500;
const transientCodes = ['not-ready', 'unavailable', 'overloaded'];

/**
 * Yields the parsed events indefinitely. Calls `onNotice` with a message on a disconnect or failover, and when events
 * were missed. Throws CommandError if the stream fails before its first event, or if a node rejects the request.
 */
export async function* followStream(
  url: string,
  path: string,
  parameters: SearchParameters,
  onNotice: (message: string) => void,
): AsyncGenerator<unknown, void, void> {
  const listedUrls = [...new Set([url, ...getNodeUrls()])];
  let nodeUrls = [...new Set([...listedUrls, ...(await listOtherMemberUrls(url))])];
  let lastEventId: string | null = null;
  let isDisconnected = false;
  for (let attempt = 0; ; attempt += 1) {
    const nodeUrl = nodeUrls[attempt % nodeUrls.length] ?? url;
    const controller = new AbortController();
    const idleTimer = setTimeout(() => controller.abort(), idleTimeoutMs);
    try {
      const requestPath = `${path}${formatQueryString({ ...parameters, after: lastEventId })}`;
      const { body } = await openResponse(nodeUrl, requestPath, {
        accept: 'text/event-stream',
        signal: controller.signal,
      });
      if (isDisconnected) onNotice(`Reconnected to ${nodeUrl}.`);
      isDisconnected = false;
      if (body !== null)
        for await (const { id, data } of readServerSentEvents(body)) {
          idleTimer.refresh();
          lastEventId = id;
          // An ID such as `a:687f40c2-12,b:03bd91aa-7` spans several cells, so only a gateway can resume from it.
          if (id.includes(':')) nodeUrls = listedUrls;
          if (data !== null) yield JSON.parse(data) as unknown;
        }
    } catch (error) {
      const isTransient = !(error instanceof ApiRequestError) || hasErrorCode(error, ...transientCodes);
      if (hasErrorCode(error, 'expired')) {
        onNotice('Some traces expired before they could be shown.');
        lastEventId = null;
      } else if (lastEventId === null || !isTransient) throw error;
    } finally {
      clearTimeout(idleTimer);
      controller.abort();
    }
    if (!isDisconnected) onNotice(`Lost connection to ${nodeUrl}.`);
    isDisconnected = true;
    await new Promise((resolve) => setTimeout(resolve, retryDelayMs));
  }
}

async function listOtherMemberUrls(url: string): Promise<string[]> {
  try {
    const { id, members } = await fetchClusterStatus(url);
    return members.flatMap((member) => (member.id === id || member.http === null ? [] : [member.http]));
  } catch (error) {
    if (error instanceof CommandError) return [];
    throw error;
  }
}
