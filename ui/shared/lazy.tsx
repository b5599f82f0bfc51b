/** Wraps a component whose code is loaded on first render. */
import type { ComponentType } from 'preact';
import { useLayoutEffect, useState } from 'preact/hooks';
import { sendRequest } from '../api.ts';
import { ErrorMessage } from './error-message.tsx';

export function lazy<Props extends object>(load: () => Promise<ComponentType<Props>>): ComponentType<Props> {
  let loadedComponent: ComponentType<Props> | null = null;
  return function Lazy(props: Props) {
    const [error, setError] = useState<unknown>(null);
    const [, setIsLoaded] = useState(false);
    useLayoutEffect(() => {
      if (loadedComponent !== null) return;
      load().then(
        (view) => {
          loadedComponent = view;
          setIsLoaded(true);
        },
        () => void diagnoseLoadFailure().then(setError),
      );
    }, []);
    const View = loadedComponent;
    if (View !== null) return <View {...props} />;
    return error === null ? null : (
      <div class="page">
        {/* Browsers cache failed module loads, so only a reload helps. */}
        <ErrorMessage error={error} retry={() => location.reload()} />
      </div>
    );
  };
}

/**
 * Probes the node to explain a failed module load. The browser does not report whether the node was unreachable or now
 * serves different files.
 */
const diagnoseLoadFailure = (): Promise<unknown> =>
  sendRequest('/ui/').then(
    () => new Error('This part of the UI failed to load. The node may have been upgraded, so reload the page.'),
    (error: unknown) => error,
  );
