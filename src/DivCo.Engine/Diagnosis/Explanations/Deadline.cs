using System.Diagnostics;

namespace DivCo.Engine.Diagnosis;

/// <summary>The time limit of an examination. It starts when it's created.</summary>
public sealed class Deadline(TimeSpan limit, CancellationToken abort)
{
    private readonly long _start = Stopwatch.GetTimestamp();

    /// <summary>Cancelled when the run ends. The limit doesn't cancel it.</summary>
    public CancellationToken Abort => abort;

    public TimeSpan Elapsed => Stopwatch.GetElapsedTime(_start);

    /// <summary>Returns true if a user has stopped the trial, which ends the time early.</summary>
    public Func<bool> IsStopped { get; init; } = () => false;

    /// <summary>Not positive after the limit.</summary>
    public TimeSpan Left => IsStopped() ? TimeSpan.Zero : limit - Elapsed;

    /// <exception cref="ExaminationException">The time is up.</exception>
    /// <exception cref="OperationCanceledException">The run has ended.</exception>
    /// <param name="finiteStep">The last step after which the state is known to be finite, for the message.</param>
    public void Check(int? finiteStep = null)
    {
        abort.ThrowIfCancellationRequested();
        if (Left <= TimeSpan.Zero)
        {
            var known = finiteStep is null ? "" : $"the state was finite up to step {finiteStep}, but ";
            var end = IsStopped()
                ? "the trial was stopped"
                : $"it has reached its time limit of {limit.TotalSeconds:0} s";
            throw new ExaminationException(known + end);
        }
    }
}
