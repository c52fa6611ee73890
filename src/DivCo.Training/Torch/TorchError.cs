using System.ComponentModel;
using System.Runtime.InteropServices;
using System.Text.RegularExpressions;

namespace DivCo.Training.Torch;

/// <summary>
/// The errors of libtorch. A message has one line with the reason. The rest is a traceback of TorchScript, a C++ stack, and hints that name other
/// errors. So only the reason may be searched or shown.
/// </summary>
public static partial class TorchError
{
    /// <summary>Returns the line with the reason. For an error from elsewhere, returns its whole message.</summary>
    public static string Describe(Exception error)
    {
        if (!IsFromLibtorch(error))
        {
            return error.Message;
        }

        var wrapped = AfterTraceback().Match(error.Message);
        return wrapped.Success ? wrapped.Groups[1].Value : error.Message.TrimStart().Split('\n')[0];
    }

    /// <summary>
    /// Returns true if libtorch refused an operator's arguments, or lacks the operator. Unlike errors of memory and hardware, this happens again in
    /// every attempt.
    /// </summary>
    public static bool MustRepeat(Exception error) => IsFromLibtorch(error) && !OfDevice().IsMatch(Describe(error));

    private static bool IsFromLibtorch(Exception error) => error is ExternalException and not Win32Exception;

    [GeneratedRegex(@"^Traceback of TorchScript(?s:.*?)^\w+Error: (.*)", RegexOptions.Multiline)]
    private static partial Regex AfterTraceback();

    // oneDNN can't create a primitive, and cuDNN finds no engine, if they lack memory. libtorch's C interface gives no reason.
    [GeneratedRegex(
        @"\A(CUDA|cuDNN)[ \w]* error|_STATUS_|ut of memory|allocate memory|bad_alloc|a primitive(?! descriptor)|find an engine|see stderr"
    )]
    private static partial Regex OfDevice();
}
