using System.Text;
using System.Text.Json;
using DivCo.Platform;
using Microsoft.Win32.SafeHandles;

namespace DivCo.Children;

/// <summary>
/// The messages with which a child creates a step, takes a state and trains one step, and copies of their files. <c>divco/_client/replay.py</c> sends
/// them again in the user's own process. So it needs no rule about rows, seeds or the order of sums.
/// </summary>
/// <param name="folder">An empty folder for the files.</param>
public sealed class StepRecording(string folder)
{
    private const int PieceBytes = 1 << 20;

    private readonly List<RecordedMessage> _messages = [];
    private bool _hasBegun;
    private bool _hasEnded;
    private int _files;

    public IReadOnlyList<RecordedMessage> Messages => _messages;

    /// <summary>The files with the weights and the optimizers' state after the step. Null if the step has raised an error.</summary>
    public IReadOnlyList<string>? Result { get; private set; }

    /// <summary>The environment variables with which a child chooses its kernels.</summary>
    public static IReadOnlyDictionary<string, string> Variables =>
        KernelVariables
            .List(CpuInstructions.UsesAvx512(CpuInstructions.Wanted, CpuInstructions.HasAvx512))
            .ToDictionary();

    /// <summary>True if the step has begun, and hasn't ended.</summary>
    public bool IsInStep => !_hasEnded && _hasBegun;

    private string CollectivesPath => Path.Combine(folder, "collectives");

    /// <summary>Keeps a message that a child is about to get. Leaves out rehearsals, which the child undoes.</summary>
    internal void Add(ChildRequest request)
    {
        if (_hasEnded || request is not IReplayed)
        {
            return;
        }

        switch (request)
        {
            case SetupRole.Expect:
                _messages.Clear(); // a new child replaces the one before
                _hasBegun = false;
                break;
            case SetupRole.Join join:
                File.WriteAllBytes(
                    CollectivesPath,
                    BitConverter.GetBytes((int)RandomAccess.GetLength(join.WindowFile))
                );
                break;
            case TrainingRole.Train:
                _hasBegun = true;
                break;
        }

        var fields = JsonSerializer.SerializeToElement<object>(request, ChildRequest.Json);
        var paths = request.ListFiles().ToDictionary(file => file.Key, file => Keep(file.Value));
        _messages.Add(new(request.MessageName, fields, paths));

        // The results of collectives arrive later.
        string Keep(SafeFileHandle file) => request is SetupRole.Join ? CollectivesPath : Copy(file);
    }

    /// <summary>Keeps the name and the result of a collective, each after its length. So any one shard can be replayed alone.</summary>
    public void AddCollective(ChildRequest request, string name, ReadOnlySpan<byte> result)
    {
        if (_hasEnded || request is not IReplayed)
        {
            return;
        }

        using var file = new BinaryWriter(File.Open(CollectivesPath, FileMode.Append));
        file.Write(Encoding.UTF8.GetByteCount(name));
        file.Write(Encoding.UTF8.GetBytes(name));
        file.Write(result.Length);
        file.Write(result);
    }

    /// <summary>Ends the recording.</summary>
    /// <param name="result">The state after the step. Null if the step has raised an error.</param>
    public void End(StateFiles? result)
    {
        _hasEnded = true;
        Result = result is null ? null : [Copy(result.Weights.File.Handle), Copy(result.Optimizer.File.Handle)];
    }

    private string Copy(SafeFileHandle source)
    {
        var path = Path.Combine(folder, $"{_files++}");
        using var copy = File.Create(path);
        var buffer = new byte[PieceBytes];
        while (RandomAccess.Read(source, buffer, copy.Position) is > 0 and var count)
        {
            copy.Write(buffer, 0, count);
        }

        return path;
    }
}
