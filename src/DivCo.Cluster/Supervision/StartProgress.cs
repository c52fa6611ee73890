using System.Diagnostics;
using System.Runtime.InteropServices;
using System.Text;

namespace DivCo.Cluster.Supervision;

/// <summary>The current phase of a server's start. A phase that takes 5 s is named on standard error, and again whenever its time has doubled.</summary>
/// <remarks>
/// While a library loads, the dynamic loader's lock blocks the first call of every native function, and so the console and the logger too.
/// The first call of a managed method may block as well, because .NET may start a thread to optimize it later.
/// That's why this class has its own thread, and makes each of its calls once beforehand. It sleeps in libc, because .NET's waits choose their native
/// functions by how long they have spun.
/// </remarks>
internal sealed class StartProgress : IDisposable
{
    /// <summary>The start of each line. <c>divco run</c> shows these lines of a server's log.</summary>
    public const string Prefix = "still starting: ";

    private const int StandardError = 2;
    private const int FirstReportSeconds = 5;
    private const uint PeriodMicroseconds = 500_000;

    private volatile Phase _phase;
    private volatile bool _hasEnded;

    /// <inheritdoc cref="Begin" path="/param"/>
    public StartProgress(string activity)
    {
        _phase = new(activity);
        _ = Sleep(microseconds: 0);
        _ = Write(StandardError, new Phase(activity).TakeLine(later: 2 * FirstReportSeconds)!, count: 0);
        new Thread(Watch) { Name = "start progress", IsBackground = true }.Start();
    }

    /// <summary>Ends the current phase, and begins the next.</summary>
    /// <param name="activity">For example, "testing cuda:0".</param>
    public void Begin(string activity) => _phase = new(activity);

    /// <summary>Interrupts the current phase for another one.</summary>
    public T Run<T>(string activity, Func<T> work)
    {
        var interrupted = _phase.Activity;
        Begin(activity);
        var result = work();
        Begin(interrupted);
        return result;
    }

    public void Dispose() => _hasEnded = true;

    [DllImport("libc", EntryPoint = "write")]
    [DefaultDllImportSearchPaths(DllImportSearchPath.SafeDirectories)]
    private static extern nint Write(int file, byte[] bytes, nint count);

    [DllImport("libc", EntryPoint = "usleep")]
    [DefaultDllImportSearchPaths(DllImportSearchPath.SafeDirectories)]
    private static extern int Sleep(uint microseconds);

    private void Watch()
    {
        while (!_hasEnded)
        {
            if (_phase.TakeLine(later: 0) is { } line)
            {
                _ = Write(StandardError, line, line.Length);
            }

            _ = Sleep(PeriodMicroseconds);
        }
    }

    private sealed class Phase(string activity)
    {
        private readonly long _start = Stopwatch.GetTimestamp();
        private int _nextReportSeconds = FirstReportSeconds;

        public string Activity => activity;

        /// <summary>Returns the line that is due some seconds later. Null if none is.</summary>
        public byte[]? TakeLine(int later)
        {
            var seconds = later + (int)Stopwatch.GetElapsedTime(_start).TotalSeconds;
            if (seconds < _nextReportSeconds)
            {
                return null;
            }

            _nextReportSeconds = 2 * seconds;
            return Encoding.UTF8.GetBytes($"{Prefix}{activity}, for {seconds} s\n");
        }
    }
}
