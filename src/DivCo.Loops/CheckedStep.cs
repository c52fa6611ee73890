using System.Security.Cryptography;
using System.Text;
using System.Text.Json;
using DivCo.Api.V1;
using DivCo.Children;
using DivCo.Formats;
using DivCo.Sweeps.Settings;
using Microsoft.Win32.SafeHandles;

namespace DivCo.Loops;

/// <summary>
/// The live child in which <c>divco run</c> has checked a step. It waits in the <see cref="ForkServer"/> for its trial, so the
/// model and the data load only once. If it takes a GPU or much memory, any other trial that comes first ends it, and starts a new child.
/// </summary>
/// <param name="Python">The step, which is configured and untrained. The caller of <see cref="Take"/> owns it.</param>
internal sealed record CheckedStep(PythonStep Python, ProbeResult Probe)
{
    /// <summary>Leaves the child of an untrained state to the first trial. The state must then be disposed.</summary>
    public static void Keep(PythonState state, ChildHost host)
    {
        if (state.Python.Group.Seat is not null)
        {
            return;
        }

        // Code that fills a cache may draw other random numbers than in all later children, which find that cache.
        if (state.Python.ListReads().Any(read => read.Digest == StepRead.Written))
        {
            return;
        }

        if (!state.Python.Child.Call(new SetupRole.InspectSetup()).MayBecomeFirst)
        {
            return;
        }

        state.Python.Child.Release(
            (process, printed) =>
            {
                var key = CreateKey(state.Config, host);
                var note = new Note(process.Id, key, state.Definition, state.Probe, printed);
                using var file = new SharedFile();
                file.Write(0, JsonSerializer.SerializeToUtf8Bytes(note, ChildRequest.Json));
                var mayWait = !state.Memory.IsOnGpu && !state.Memory.HasLargeModule;
                ForkServer.Keep(host, mayWait ? key : "", [file.Handle, .. process.Files]);
            }
        );
    }

    /// <summary>Returns the waiting step if a new child of this trial would be the same. Otherwise null.</summary>
    public static CheckedStep? Take(TrainingConfig config, ChildHost host)
    {
        var key = CreateKey(config, host);
        Queue<int> numbers = new(ForkServer.Take(host, key));
        if (numbers.Count == 0)
        {
            return null;
        }

        var note = ReadNote(numbers.Dequeue());
        var child = new PythonChild(host, new ForkedProcess(note.Process, numbers));
        if (key != note.Key || TryOpen(child, note.Definition, config, host) is not { } python)
        {
            child.Dispose();
            return null;
        }

        note.Printed.ToList().ForEach(host.Printed);
        return new(python, note.Probe);
    }

    /// <returns>Null if the child has ended, or has read other files than its sweep. A new child gets the sweep's, or reports the error.</returns>
    private static PythonStep? TryOpen(
        PythonChild child,
        PythonStepDefinition definition,
        TrainingConfig config,
        ChildHost host
    )
    {
        try
        {
            var python = new PythonStep(new(child), host, definition);
            return SweepReads.Read(config.Step!.Sweep).FindChanged(python.ListReads()) is null ? python : null;
        }
        catch (ChildException)
        {
            return null;
        }
    }

    /// <summary>Returns a hash of the settings on which a child depends. A new setting counts unless it's removed here.</summary>
    private static string CreateKey(TrainingConfig config, ChildHost host)
    {
        var trial = config.Spec.Clone();
        trial.Checkpoint = null;
        trial.Evaluation = null;
        trial.Loader = null;
        var settings = SweepDocument.Write(new SweepSpec { Trial = trial });
        var text = $"{host.HardwareClass} {host.DataloaderWorkers} {config.Step!.Rules} {settings}";
        return Convert.ToHexString(SHA256.HashData(Encoding.UTF8.GetBytes(text)));
    }

    private static Note ReadNote(int number)
    {
        using var file = new SharedFile(new SafeFileHandle(number, ownsHandle: true));
        var json = new byte[file.Length];
        file.Read(0, json);
        return UntrustedJson.Parse<Note>(json, ChildRequest.Json);
    }

    private sealed record Note(
        int Process,
        string Key,
        PythonStepDefinition Definition,
        ProbeResult Probe,
        IReadOnlyList<string> Printed
    );
}
