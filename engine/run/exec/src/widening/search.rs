//! The loop that guesses how much input a query needs, and widens the guess until it is enough.
//!
//! | Caller | A guess limits | It is enough when |
//! |---|---|---|
//! | `WideningExec` | The time slices of a scan, or the rows of a sort | Its `Enough` holds |
//! | A batch of subqueries for the nearest rows | The width of an open range | Nearly all outer rows have their rows |

use futures::future::ready;
use futures::stream::BoxStream;
use futures::{StreamExt, TryStreamExt, stream};

/// What an attempt has learned about its guess. `S` is the state for the next attempt.
pub enum Verdict<S> {
    Enough,
    TooSmall(S),
    /// No wider guess is worth trying.
    GiveUp(S),
}

/// Calls `attempt` with the number of each guess until one is enough, and last with `None`, for a run without a guess.
///
/// Each attempt may yield a part of the result. The next one begins only when the reader asks for more. An error ends the search.
pub fn widen<'a, S: Send + 'a, T: Send + 'a, E: Send + 'a, F>(
    guesses_count: usize,
    state: S,
    mut attempt: impl FnMut(S, Option<usize>) -> F + Send + 'a,
) -> BoxStream<'a, Result<T, E>>
where
    F: Future<Output = Result<(Option<T>, Verdict<S>), E>> + Send + 'a,
{
    let parts = stream::try_unfold(Some((state, 0)), move |next: Option<(S, usize)>| {
        let guess = next.as_ref().map(|(_, number)| *number).filter(|number| *number < guesses_count);
        let run = next.map(|(state, _)| Box::pin(attempt(state, guess)));
        async move {
            let Some(run) = run else { return Ok::<_, E>(None) };
            let (part, verdict) = run.await?;
            let next = match (verdict, guess) {
                (Verdict::Enough, _) | (_, None) => None,
                (Verdict::TooSmall(state), Some(number)) => {
                    proto::mark!("retry: a guess was too small");
                    Some((state, number + 1))
                }
                (Verdict::GiveUp(state), Some(_)) => Some((state, guesses_count)),
            };
            Ok(Some((part, next)))
        }
    });
    parts.try_filter_map(|part: Option<T>| ready(Ok(part))).boxed()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The guesses that run, out of three, if each gets this verdict and the reader takes `parts_max` parts.
    async fn tried(verdict: fn(()) -> Verdict<()>, parts_max: usize) -> Vec<Option<usize>> {
        let mut guesses = Vec::new();
        let parts = widen(3, (), |(), guess| {
            guesses.push(guess);
            ready(Ok::<_, ()>((Some(()), verdict(()))))
        });
        parts.take(parts_max).count().await;
        guesses
    }

    #[tokio::test]
    async fn a_search_ends_with_enough_rows_or_after_one_run_without_a_guess() {
        assert_eq!(tried(|()| Verdict::Enough, 9).await, [Some(0)]);
        assert_eq!(tried(Verdict::TooSmall, 9).await, [Some(0), Some(1), Some(2), None]);
        assert_eq!(tried(Verdict::GiveUp, 9).await, [Some(0), None]);
        assert_eq!(tried(Verdict::TooSmall, 2).await, [Some(0), Some(1)]);
    }
}
