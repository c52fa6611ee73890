using System.IO.Hashing;
using System.Text;

namespace DivCo.Images.Folders;

/// <summary>
/// The split of <c>dataset.validation</c>. <see cref="HeldOutShare"/> says how many images each class or domain gives, and a hash of
/// their names chooses them. So if a user adds images, nearly all others stay on their side.
/// </summary>
internal static class HeldOutImages
{
    /// <summary>Returns the training or the test images of a folder without a test folder.</summary>
    /// <exception cref="DatasetException">The folder doesn't fit the task, has its own test images, or has too few images to give any.</exception>
    public static FolderLayout Read(FolderTree root, DatasetRequest request)
    {
        var whole = request with { Validation = 0, Split = Split.Train };
        var all = FolderLayout.Read(root, whole);
        if (FolderLayout.FindTest(root, whole) is not null)
        {
            throw new DatasetException(
                $"dataset.validation is {request.Validation}, but {root.Path} already has validation images; to use them, remove the field or set it to 0."
            );
        }

        var counts = HeldOutShare.Divide(CountNames(all), request);
        var parts = all
            .Parts.Zip(counts, (part, count) => Select(root, part, count, request))
            .Where(part => part.Files.Count > 0)
            .ToList();
        var needed = request.Kind == DatasetKind.ImageDomains ? 2 : 1;
        if (parts.Count < needed)
        {
            throw new DatasetException(
                $"dataset.validation: {request.Validation} sets no image of {root.Path} aside, or none of one domain; raise it, or add images."
            )
            {
                IsWithoutTestImages = true,
            };
        }

        return all with
        {
            Parts = parts,
        };
    }

    /// <summary>Returns one side of the split of <c>dataset.hold_out</c>. A folder that is too small for it has no test images.</summary>
    /// <inheritdoc cref="FolderLayout.Read" path="/exception"/>
    public static FolderLayout Separate(FolderTree root, DatasetRequest request)
    {
        var plain = request with { HoldsOut = false };
        if (request.Validation == 0 && FolderLayout.FindTest(root, plain) is null)
        {
            var all = FolderLayout.Read(root, plain with { Split = Split.Train });
            plain = plain with { Validation = HeldOutShare.Choose(CountNames(all), request) };
        }

        var layout = FolderLayout.Read(root, plain);
        return request.Split == Split.Train && FolderLayout.FindTest(root, plain) is { } test
            ? RemoveCopies(layout, test)
            : layout;
    }

    /// <summary>A class or domain that has nothing but copies keeps them, so that it still trains.</summary>
    private static FolderLayout RemoveCopies(FolderLayout training, FolderLayout test)
    {
        List<ImageFile> files = [.. training.Files];
        var copies = EqualFiles.Find([.. test.Files], files).Select(found => files[found.Other]).ToHashSet();
        var parts = training.Parts.Select(part =>
            part.Files.All(copies.Contains)
                ? part
                : part with
                {
                    Files = [.. part.Files.Where(file => !copies.Contains(file))],
                }
        );
        var rest = training with { Parts = [.. parts] };
        return rest with { Copies = [.. files.Except(rest.Files)] };
    }

    /// <summary>Returns the name by which each file gets its side. Pairs that share a file stay together, so that no test image is trained on.</summary>
    private static List<string> ListNames(FolderPart part)
    {
        var sharesTargets =
            part.Files[0].Target is not null && part.Files.CountBy(file => file.Target!).Any(uses => uses.Value > 1);
        return [.. part.Files.Select(file => sharesTargets ? file.Target! : file.Path)];
    }

    private static List<(string Name, int Images)> CountNames(FolderLayout layout) =>
        [.. layout.Parts.Select(part => (part.Name, ListNames(part).Distinct().Count()))];

    private static FolderPart Select(FolderTree root, FolderPart part, int count, DatasetRequest request)
    {
        var ofFiles = ListNames(part);
        var heldOut = ofFiles.Distinct().OrderBy(HashName).Take(count).ToHashSet();
        var isTest = request.Split == Split.Test;
        return part with { Files = [.. part.Files.Where((_, at) => heldOut.Contains(ofFiles[at]) == isTest)] };

        ulong HashName(string path) =>
            XxHash3.HashToUInt64(Encoding.UTF8.GetBytes(request.Reader.Normalize(path[root.Path.Length..])));
    }
}
