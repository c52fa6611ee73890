using System.Collections.Concurrent;

namespace DivCo.Children;

/// <summary>The children of one <see cref="ChildHost"/>, and their unanswered requests. Any thread may use it.</summary>
public sealed class ChildMonitor
{
    private readonly ConcurrentDictionary<ForkedProcess, ChildRequest> _unanswered = [];
    private readonly ConcurrentDictionary<ForkedProcess, int> _ids = [];

    /// <summary>Called when a child reports progress within a request, as after a batch of a validation.</summary>
    public Action Progressed { get; init; } = () => { };

    /// <summary>Each child leads a session, which has its loaders.</summary>
    public IEnumerable<int> ProcessIds => _ids.Values;

    /// <summary>True while a child works on anything but the copy of its state.</summary>
    public bool IsComputing => _unanswered.Values.Any(request => request is not StateRole.WriteState);

    /// <summary>
    /// Makes each busy child print its stack. If it runs the user's Python or waits for a loader, its request fails with
    /// <see cref="ChildFault.Interrupted"/>. Unlike a kill, that names the line or the row.
    /// </summary>
    public void Interrupt()
    {
        foreach (var process in _unanswered.Keys)
        {
            process.Interrupt();
        }
    }

    internal void Add(ForkedProcess process) => _ids[process] = process.Id;

    internal void Remove(ForkedProcess process) => _ids.TryRemove(process, out _);

    internal void Begin(ForkedProcess process, ChildRequest request) => _unanswered[process] = request;

    internal void End(ForkedProcess process) => _unanswered.TryRemove(process, out _);
}
