using System.Text.Json;
using System.Text.Json.Serialization;
using DivCo.Api.V1;
using DivCo.Formats;
using DivCo.Images;
using DivCo.Images.Folders;
using DivCo.Images.Packs;
using DivCo.Sweeps.Settings;
using DivCo.Tasks.Data;

namespace DivCo.Workers;

/// <summary>
/// The places of a sweep's image folders. The sweep's spec keeps each <c>dataset.path</c> for ever, as the name of its images, so a move changes
/// no trial. A place is only a hint: <see cref="DatasetRecord"/> recognizes the images by their content.
/// </summary>
/// <param name="sweepFolder">The sweep's folder in the results. It needn't exist.</param>
/// <exception cref="DatasetException">The sweep's list of places can't be read.</exception>
public sealed class DatasetPlaces(SweepFolder sweepFolder)
{
    private readonly Place[] _places = DatasetFile.Read<Place[]>(sweepFolder, sweepFolder.DatasetPlaces) ?? [];

    /// <summary>
    /// Finds the paths in a user's spec that stand for images which the sweep knows under another path. In a sweep with one folder, that's any other
    /// path. In a sweep that searches folders, it's a path that replaces a missing folder with the same last name, or a folder that was sent again.
    /// </summary>
    /// <returns>The sweep's paths, by the user's paths.</returns>
    public IReadOnlyDictionary<string, string> FindMoved(SweepSpec spec)
    {
        var given = DatasetFields.PathsIn(spec).Select(one => one.Path).Distinct().ToList();
        var replaced = _places.Where(place => !given.Contains(place.Name)).DistinctBy(place => place.Name).ToList();
        Dictionary<string, string> moved = [];
        foreach (var path in given.Except(_places.Select(place => place.Name)))
        {
            var old = replaced.Find(place => UploadName.Split(place.Given).Name == UploadName.Split(path).Name)
                ?? replaced.Find(place =>
                    spec.Trial.Dataset?.Path == path
                    || (LastName(place.Name) == LastName(path) && !ImageFolder.Exists(place.Given))
                );
            if (old is not null)
            {
                replaced.Remove(old);
                moved[path] = old.Name;
            }
        }

        return moved;
    }

    /// <summary>Returns a copy of a user's spec with the paths under which the sweep knows its images.</summary>
    public SweepSpec WithKnownPaths(SweepSpec spec)
    {
        var known = spec.Clone();
        var moved = FindMoved(spec);
        DatasetFields.Replace(known, (_, path) => moved.GetValueOrDefault(path, path));
        return known;
    }

    /// <summary>Saves the places that a user's spec gives for new or moved images.</summary>
    public void Save(SweepSpec spec, SweepClaim? claim = null)
    {
        var places = _places.ToList();
        var moved = FindMoved(spec);
        foreach (var (_, path) in DatasetFields.PathsIn(spec))
        {
            var name = moved.GetValueOrDefault(path, path);
            var isFolder = Path.IsPathRooted(path) && !DatasetFields.IsUpload(path);
            var place = new Place(name, path, isFolder ? Path.GetRelativePath(sweepFolder.Root, path) : null);
            var index = places.FindIndex(known => known.Name == name);
            if (index < 0 || name != path)
            {
                // Earlier uploads stay, because they may have the only packs for the settings of earlier trials.
                places.RemoveAll(old => old.Name == name && (old.Given == path || !DatasetFields.IsUpload(old.Given)));
                places.Insert(index < 0 ? places.Count : index, place);
            }
        }

        if (!places.SequenceEqual(_places))
        {
            DatasetFile.Write(sweepFolder, sweepFolder.DatasetPlaces, places, overwrite: true, claim);
        }
    }

    /// <summary>Lists the existing folders that may have the images of a path, the most likely first. If none exists, lists the missing one.</summary>
    public IReadOnlyList<string> List(string name, string? dataRoot)
    {
        string[] paths =
        [
            .. _places
                .Where(place => place.Name == name)
                .SelectMany(place =>
                    new[]
                    {
                        place.Given,
                        place.FromSweep is { } way ? Path.GetFullPath(way, sweepFolder.Root) : place.Given,
                    }
                )
                .Append(name)
                .Select(Resolve)
                .Distinct(),
        ];
        return
        [
            .. paths.Where(path => ImageFolder.Exists(Path.Combine(dataRoot ?? "", path))).DefaultIfEmpty(paths[0]),
        ];
    }

    /// <summary>Returns the file of an upload. Returns other paths unchanged.</summary>
    public string Resolve(string path) =>
        UploadName.Split(path).Sha256 is { } sha256
            ? Path.GetFullPath(sweepFolder.LocateUpload(sha256 + UploadedImages.Ending))
            : path;

    /// <summary>Returns the path of the folder that has the images now, or else the most likely path. Null if the data set has no path.</summary>
    /// <param name="sha256">Hash of the images. Null if it isn't known yet.</param>
    /// <param name="pixelsSha256">Their <see cref="Dataset.PixelsSha256"/>. Null to accept any.</param>
    public string? Locate(DatasetRequest request, string? sha256, string? pixelsSha256 = null)
    {
        if (request.Path is null)
        {
            return null;
        }

        var paths = List(request.Path, request.DataRoot);
        return paths.Count == 1 ? paths[0] : paths.FirstOrDefault(HasImages, paths[0]);

        bool HasImages(string path)
        {
            try
            {
                var found = DatasetCatalog.Open(request with { Path = path });
                return (sha256 is null || found.Sha256 == sha256)
                    && (pixelsSha256 is null || found.PixelsSha256 == pixelsSha256);
            }
            catch (DatasetException)
            {
                return false;
            }
        }
    }

    private static string LastName(string path) => Path.GetFileName(Path.TrimEndingDirectorySeparator(path));

    /// <param name="Name">The path in the sweep's spec.</param>
    /// <param name="Given">A path that a user gave. The newest comes first.</param>
    /// <param name="FromSweep">
    /// The way from the sweep's folder to the images, which stays the same if both move together. Null for uploads and images in DIVCO_DATA.
    /// </param>
    private sealed record Place(string Name, string Given, string? FromSweep) : IJsonOnDeserialized
    {
        void IJsonOnDeserialized.OnDeserialized()
        {
            if (Given == "" || $"{Name}{Given}{FromSweep}".Contains('\0', StringComparison.Ordinal))
            {
                throw new JsonException("a place is no path");
            }
        }
    }
}
