using System.Runtime.InteropServices;

namespace DivCo.TestHost;

/// <summary>Gives this process the standard input, output and error of a call, until it's disposed.</summary>
internal sealed partial class StandardStreams : IDisposable
{
    private const int DuplicateWithCloseOnExec = 1030;

    private readonly Stream[] _streams;

    /// <param name="files">The numbers of the three open files, which this closes.</param>
    public StandardStreams(int[] files)
    {
        foreach (var (number, file) in files.Index())
        {
            _ = Duplicate(file, number);
            _ = Close(file);
        }

        _streams = [Console.OpenStandardInput(), Console.OpenStandardOutput(), Console.OpenStandardError()];
        Console.SetIn(new StreamReader(_streams[0], Console.InputEncoding));
        Console.SetOut(new StreamWriter(_streams[1], Console.OutputEncoding) { AutoFlush = true });
        Console.SetError(new StreamWriter(_streams[2], Console.OutputEncoding) { AutoFlush = true });
    }

    /// <summary>Returns a copy of the standard input that children don't inherit.</summary>
    public static int TakeInput() => Control(0, DuplicateWithCloseOnExec, 3);

    public void Dispose()
    {
        Console.SetIn(TextReader.Null);
        Console.SetOut(TextWriter.Null);
        Console.SetError(TextWriter.Null);
        using var nothing = File.OpenHandle("/dev/null", FileMode.Open, FileAccess.ReadWrite, FileShare.ReadWrite);
        foreach (var (number, stream) in _streams.Index())
        {
            stream.Dispose();
            _ = Duplicate((int)nothing.DangerousGetHandle(), number);
        }
    }

    [LibraryImport("libc", EntryPoint = "dup2")]
    private static partial int Duplicate(int file, int number);

    [LibraryImport("libc", EntryPoint = "close")]
    private static partial int Close(int file);

    [LibraryImport("libc", EntryPoint = "fcntl")]
    private static partial int Control(int file, int command, int argument);
}
