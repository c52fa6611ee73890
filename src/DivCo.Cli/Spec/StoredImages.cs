using System.CommandLine;
using DivCo.Api.V1;
using DivCo.Formats;
using DivCo.Sweeps.Settings;
using DivCo.Workers;

namespace DivCo.Cli.Spec;

/// <summary>The images of a stored sweep, for a command that takes its settings. Its paths only name the images, which may be elsewhere by now.</summary>
internal static class StoredImages
{
    /// <summary>Replaces the paths in a spec with the places where the sweep's workers would find its images.</summary>
    /// <param name="stored">The sweep's own complete spec.</param>
    /// <param name="keepsUploads">True if a cluster gets the spec. It knows uploads by their names.</param>
    public static void Locate(SweepSpec spec, SweepFolder sweep, SweepSpec stored, bool keepsUploads)
    {
        var record = new DatasetRecord(sweep, Environment.GetEnvironmentVariable(KnownDataset.RootVariable));
        var places = record.LocateAll(stored);
        DatasetFields.Replace(spec, (_, path) =>
            keepsUploads && DatasetFields.IsUpload(path) ? path : places.GetValueOrDefault(path, path)
        );
    }

    /// <summary>Returns a sweep's spec.yaml with the present places of its images. Any other draft stays as it is.</summary>
    public static SweepDraft Locate(SweepDraft draft, ParseResult arguments)
    {
        if (!draft.IsStored || draft.Resolve() is not { Errors: [] } file)
        {
            return draft;
        }

        var spec = file.Spec.Clone();
        var sweep = new SweepFolder(Path.GetDirectoryName(Path.GetFullPath(draft.Path))!);
        Locate(spec, sweep, file.Resolved.Complete, keepsUploads: SpecInput.IsForCluster(arguments));
        if (spec.Equals(file.Spec))
        {
            return draft;
        }

        return draft.Change(
            spec.Parameters.TryGetValue(DatasetFields.Path, out var searched)
                ? FieldChanges.Parse([$"parameters.{DatasetFields.Path}={searched}"])
                : FieldChanges.Create(DatasetFields.Path, spec.Trial.Dataset.Path)
        );
    }
}
