/** Renders components into a minimal DOM, so that a test can read a view's text without starting a browser. */
import { type ComponentChild, render } from 'preact';
import { act } from 'preact/test-utils';
import { onTestFinished, vi } from 'vitest';

class FakeNode extends EventTarget {
  readonly childNodes: FakeNode[] = [];
  readonly style = { setProperty: () => undefined };
  readonly ownerDocument = fakeDocument;
  readonly localName: string;
  parentNode: FakeNode | null = null;
  /** The content of a text node. */
  data: string;

  constructor(localName: string, data = '') {
    super();
    this.localName = localName;
    this.data = data;
  }

  get nextSibling(): FakeNode | null {
    return this.parentNode?.childNodes[this.parentNode.childNodes.indexOf(this) + 1] ?? null;
  }

  get textContent(): string {
    return this.data + this.childNodes.map((child) => child.textContent).join('');
  }

  insertBefore(child: FakeNode, before: FakeNode | null): void {
    child.remove();
    this.childNodes.splice(before === null ? this.childNodes.length : this.childNodes.indexOf(before), 0, child);
    child.parentNode = this;
  }

  remove(): void {
    this.parentNode?.childNodes.splice(this.parentNode.childNodes.indexOf(this), 1);
    this.parentNode = null;
  }

  findButton(label: string): FakeNode | undefined {
    if (this.localName === 'button' && this.textContent === label) return this;
    return this.childNodes.map((child) => child.findButton(label)).find((button) => button !== undefined);
  }

  setAttribute(): void {}
  removeAttribute(): void {}
}

const fakeDocument = {
  createElementNS: (_namespace: string, name: string): FakeNode => new FakeNode(name),
  createTextNode: (data: string): FakeNode => new FakeNode('#text', data),
  addEventListener: () => undefined,
  removeEventListener: () => undefined,
};

export interface TestPage {
  /** Renders `content` in place of the previous content, and returns the text once all requests have been answered. */
  show(content: ComponentChild): Promise<string>;
  /** Clicks the button with this label, and returns the text once all requests have been answered. */
  click(label: string): Promise<string>;
  /** Runs `action`, and returns the text once all requests have been answered. */
  settleAfter(action: () => void): Promise<string>;
}

/** `respond` returns the JSON body of each response, a stream, or null if the node is unreachable. */
export function createPage(
  respond: (url: URL, signal: RequestInit['signal']) => object | null,
  headers: Record<string, string> = {},
): TestPage {
  const root = new FakeNode('body');
  let requestCount = 0;
  vi.stubGlobal('document', fakeDocument);
  vi.stubGlobal('fetch', async (path: string, { signal }: RequestInit) => {
    requestCount += 1;
    const body = respond(new URL(path, 'http://node'), signal);
    if (body === null) throw new TypeError('Failed to fetch');
    // A real `Response` can take several event loop turns to read, and `settleAfter` waits for only one.
    const stream =
      body instanceof ReadableStream
        ? body
        : new ReadableStream({
            start(controller) {
              controller.enqueue(new TextEncoder().encode(JSON.stringify(body)));
              controller.close();
            },
          });
    return { ok: true, headers: new Headers(headers), body: stream, json: async () => body };
  });
  const renderRoot = (content: ComponentChild): void => render(content, root as unknown as Element);
  onTestFinished(async () => {
    await act(() => renderRoot(null));
    vi.unstubAllGlobals();
  });
  const settleAfter = async (action: () => void): Promise<string> => {
    await act(action);
    for (let previousCount = -1; previousCount < requestCount;) {
      previousCount = requestCount;
      await act(() => new Promise<void>((resolve) => void setTimeout(resolve)));
    }
    return root.textContent;
  };
  return {
    settleAfter,
    show: (content) => settleAfter(() => renderRoot(content)),
    click: (label) => settleAfter(() => void root.findButton(label)?.dispatchEvent(new Event('click'))),
  };
}
