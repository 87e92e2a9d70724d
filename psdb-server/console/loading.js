// Loads the content of a view, once or repeatedly. An old answer never replaces a newer one.

import { ApiError } from "./api.js";
import { button } from "./controls.js";
import { fill, h, rememberFocus } from "./dom.js";
import { errorNotice } from "./notices.js";
import { linkWith, skipErrors } from "./router.js";

/** @import { Child } from "./dom.js" */

/**
 * Returns a source of signals. Each is aborted when the next is taken, or with `parent`.
 * @param {AbortSignal} [parent]
 */
export function succession(parent) {
  let controller = new AbortController();
  parent?.addEventListener("abort", () => controller.abort());

  return () => {
    controller.abort();
    if (!parent?.aborted) controller = new AbortController();
    return controller.signal;
  };
}

/**
 * Returns a function that fills `target` with the result of a request, or with its error.
 * @param {HTMLElement} target
 * @param {AbortSignal} parent
 * @param {(error: unknown) => boolean} [showElsewhere] returns whether it has shown the error
 */
export function loader(target, parent, showElsewhere) {
  const nextSignal = succession(parent);

  /**
   * @template Answer
   * @param {(signal: AbortSignal) => Promise<Answer>} request
   * @param {(answer: Answer) => Child} render
   */
  async function load(request, render) {
    const signal = nextSignal();
    target.setAttribute("aria-busy", "true");
    try {
      const answer = await request(signal);
      if (signal.aborted) return;
      const restoreFocus = rememberFocus();
      fill(target, render(answer));
      restoreFocus();
    } catch (error) {
      if (signal.aborted) return;
      const hasRaised = error instanceof ApiError && error.reason === "LAMBDA_RAISED";
      const action =
        hasRaised && !skipErrors()
          ? h("a", { class: "button", href: linkWith({ skip_errors: "1" }) }, "Skip errors")
          : button("Try again", () => load(request, render));
      fill(target, (hasRaised || !showElsewhere?.(error)) && errorNotice(error, action));
    }
    target.removeAttribute("aria-busy");
  }
  return load;
}

/**
 * Repeats a request while the tab is visible. Returns a function that repeats it at once.
 * @template Answer
 * @param {AbortSignal} parent
 * @param {number} pauseMillis
 * @param {(signal: AbortSignal) => Promise<Answer>} request
 * @param {(answer: Answer) => void} show
 * @param {(error: unknown) => void} fail
 */
export function poll(parent, pauseMillis, request, show, fail) {
  const nextSignal = succession(parent);
  let timer = 0;

  async function run() {
    clearTimeout(timer);
    const signal = nextSignal();
    if (signal.aborted || document.hidden) return;

    try {
      const answer = await request(signal);
      if (signal.aborted) return;
      show(answer);
    } catch (error) {
      if (signal.aborted) return;
      fail(error);
      // More refusals would fill the audit log, and reopen a login that the user has closed.
      if (error instanceof ApiError && [401, 403].includes(error.status)) return;
    }
    timer = setTimeout(run, pauseMillis);
  }

  document.addEventListener("visibilitychange", run, { signal: parent });
  addEventListener("psdb-login", run, { signal: parent });
  run();
  return run;
}

/**
 * Returns a function that asks for a run of `action`. One run serves all calls before it. The pause
 * after a run is at least `pauseMillis`, and at least as long as the run.
 * @param {AbortSignal} signal
 * @param {number} pauseMillis
 * @param {() => Promise<void>} action
 * @returns {() => void}
 */
export function paced(signal, pauseMillis, action) {
  let wanted = false;
  let running = false;

  return async () => {
    wanted = true;
    if (running) return;
    running = true;
    while (wanted && !signal.aborted) {
      wanted = false;
      const start = performance.now();
      await action();
      await pause(Math.max(pauseMillis, performance.now() - start));
    }
    running = false;
  };
}

/** @param {number} millis */
export function pause(millis) {
  return new Promise((resolve) => setTimeout(resolve, millis));
}
