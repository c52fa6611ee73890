using DivCo.Api.V1;
using DivCo.Formats;
using DivCo.Sweeps.Settings;
using Google.Protobuf.WellKnownTypes;

namespace DivCo.Images;

/// <summary>All datasets that the trials of a sweep may use.</summary>
public static class SweepDatasets
{
    /// <summary>The maximum number of data set variants that are checked before a sweep begins.</summary>
    public const int MaxChecked = 10_000;

    private static readonly string[] _fields =
    [
        "task",
        .. ParameterPath.All.Where(path => path.StartsWith("dataset.", StringComparison.Ordinal)),
        "model.image_size",
        "model.input_channels",
        "model.channels",
    ];

    /// <summary>
    /// Lists every data set that trials of this sweep may use, depending on the settings that the search chooses.
    /// Empty if a setting that affects the data comes from a range, because its values aren't known in advance. Leaves out rows from Python.
    /// </summary>
    /// <param name="spec">A complete spec.</param>
    public static IEnumerable<DatasetRequest> List(SweepSpec spec, string? dataRoot)
    {
        IEnumerable<KeyValuePair<string, Value>[]> drawn =
        [
            [],
        ];
        foreach (var path in _fields.Where(spec.Parameters.ContainsKey))
        {
            drawn = drawn.SelectMany(
                _ => spec.Parameters[path].Values,
                (others, value) => (KeyValuePair<string, Value>[])[.. others, new(path, value)]
            );
        }

        return TrainingWay
            .Of(spec)
            .ResolveImageTrials(spec, drawn)
            .Select(trial => DatasetRequest.For(trial, Split.Train, dataRoot));
    }

    /// <summary>
    /// Lists one data set for each <see cref="Dataset.Sha256"/> that the trials' images can have. The hash doesn't depend on the image size, so each
    /// folder comes only in the variant with the strictest requirements. Of a range, this takes the lowest and the highest value.
    /// </summary>
    /// <param name="spec">A complete spec.</param>
    public static IEnumerable<DatasetRequest> ListSources(SweepSpec spec, string? dataRoot)
    {
        var listed = spec.Clone();
        foreach (var range in listed.Parameters.Values.Where(parameter => parameter.Values.Count == 0))
        {
            range.Values.Add([Value.ForNumber(range.Min), Value.ForNumber(range.Max)]);
        }

        return List(listed, dataRoot)
            .Take(MaxChecked)
            .OrderBy(set => (set.LoadSize ?? set.ImageSize).Shorter - set.ImageSize.Shorter)
            .DistinctBy(set =>
                set with
                {
                    ImageSize = set.Path is null ? set.ImageSize : 0,
                    LoadSize = null,
                    Crop = null,
                    HasPatches = false,
                    Flip = false,
                }
            );
    }
}
