using System.Text.Json;
using DivCo.Cli.Connection;
using DivCo.Cli.Output;
using DivCo.Cli.Spec;
using DivCo.Protocol;
using DivCo.Protocol.V1;
using Grpc.Core;

namespace DivCo.Cli.Commands;

/// <summary>
/// The way back to a sweep that has failed at a row of its Dataset. The files of the data belong to a step's identity, so mending one would start a
/// new sweep. <c>divco/_bundle/versions.py</c> lists the earlier bundles of a step that differ only in a few such files.
/// </summary>
internal static class MendedData
{
    private const int MaxBytes = 16 << 20;

    private static readonly JsonSerializerOptions _json = new(UntrustedJson.Strict)
    {
        PropertyNamingPolicy = JsonNamingPolicy.SnakeCaseLower,
    };

    /// <summary>Returns the sweep with the earlier bundle of its step, if that sweep waits for mended data. Otherwise, returns it as it is.</summary>
    /// <param name="findId">Returns the id that the command line asks for. Null if it starts a new sweep in any case.</param>
    public static async Task<SweepFile> ContinueAsync(
        SweepFile file,
        Func<SweepFile, Task<string?>> findId,
        ClusterApi sweeps,
        Terminal terminal
    )
    {
        var step = file.Spec.Trial?.Step ?? "";
        if (Read(step) is not { Versions: [_, ..] } earlier || (await FindAsync(file))?.Spec.Trial.Step == step)
        {
            return file;
        }

        foreach (var version in earlier.Versions)
        {
            var old = file with { Spec = file.Spec.Clone() };
            old.Spec.Trial.Step = UploadName.Join(UploadName.Split(step).Name, version.Sha256);
            if (await FindAsync(old) is { } sweep && sweep.Spec.Trial.Step == old.Spec.Trial.Step && HasBadRow(sweep))
            {
                Remember(earlier.Identity, version.Sha256);
                terminal.Write(new Message(MessageKind.Warning, Explain(sweep.Id, version.Files)));
                return old;
            }
        }

        return file;

        async Task<Sweep?> FindAsync(SweepFile candidate)
        {
            try
            {
                return await findId(candidate) is { } id ? await sweeps.GetSweep(id, withTrials: true) : null;
            }
            catch (RpcException e) when (e.StatusCode == StatusCode.NotFound)
            {
                return null;
            }
        }
    }

    private static bool HasBadRow(Sweep sweep) =>
        sweep.Status.State != State.Succeeded && sweep.Status.Trials.Any(trial => trial.HasBadRow);

    private static string Explain(string id, IReadOnlyList<string> files)
    {
        var names = files.Count == 0 ? "" : $" ({HiddenCharacters.Reveal(CountText.List(files))})";
        return $"{id} failed at a row of its Dataset, so it goes on with the mended data{names}. "
            + "If it has trained on other content of these files, a new training would give other weights; for that, use another name";
    }

    /// <summary>Returns null if the packing has listed no versions, or if the list is damaged.</summary>
    private static EarlierVersions? Read(string step)
    {
        if (BundleStore.Find(step) is not { } bundle)
        {
            return null;
        }

        try
        {
            var list = new FileInfo(Path.ChangeExtension(bundle, ".earlier"));
            if (list is not { Exists: true, Length: > 0 and <= MaxBytes })
            {
                return null;
            }

            var earlier = UntrustedJson.Parse<EarlierVersions>(File.ReadAllBytes(list.FullName), _json);
            var hashes = earlier.Versions.Select(version => version.Sha256).Append(earlier.Identity);
            return hashes.All(UploadName.IsHash) ? earlier : null;
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException or InvalidDataException)
        {
            return null;
        }
    }

    /// <summary>Makes the packing choose the earlier bundle from now on, so that the same call also finds the sweep after it has gone on.</summary>
    private static void Remember(string identity, string sha256)
    {
        var link = Path.Combine(BundleStore.Folder, $"{identity}.identity");
        var unfinished = $"{link}.{Guid.NewGuid():n}";
        File.CreateSymbolicLink(unfinished, $"{sha256}.zip");
        File.Move(unfinished, link, overwrite: true);
    }

    /// <param name="Identity">The identity of the step with the present files.</param>
    /// <param name="Versions">The newest first.</param>
    private sealed record EarlierVersions(string Identity, IReadOnlyList<EarlierVersion> Versions);

    /// <param name="Sha256">Hash of the bundle.</param>
    /// <param name="Files">The files of the data that have changed since.</param>
    private sealed record EarlierVersion(string Sha256, IReadOnlyList<string> Files);
}
