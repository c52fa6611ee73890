using System.ComponentModel;
using System.Runtime.InteropServices;

namespace DivCo.Tests;

internal enum Signal
{
    Interrupt = 2,
    Kill = 9,
    Terminate = 15,
    Continue = 18,
    Stop = 19,
}

internal static class Signals
{
    private const int NoSuchProcess = 3;

    /// <summary>Returns false if the process no longer exists.</summary>
    public static bool Send(int process, Signal signal)
    {
        // A process can't pass these two on to its host.
        if (signal is Signal.Stop or Signal.Continue && Hosts.Find(process) is { } host)
        {
            Send(host, signal);
        }

        if (Kill(process, (int)signal) == 0)
        {
            return true;
        }

        var error = Marshal.GetLastPInvokeError();
        return error == NoSuchProcess
            ? false
            : throw new Win32Exception(error, $"{signal} to process {process}: {new Win32Exception(error).Message}");
    }

    [DllImport("libc", EntryPoint = "kill", SetLastError = true)]
    [DefaultDllImportSearchPaths(DllImportSearchPath.SafeDirectories)]
    private static extern int Kill(int process, int signal);
}
