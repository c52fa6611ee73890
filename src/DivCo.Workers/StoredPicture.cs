using DivCo.Api.V1;
using DivCo.Engine.Pictures;
using DivCo.Images.Folders;
using DivCo.Tasks.Pictures;

namespace DivCo.Workers;

/// <summary>Reader of the pictures in the results.</summary>
public static class StoredPicture
{
    /// <exception cref="InvalidDataException">The picture is damaged or too large.</exception>
    public static SheetPicture Decode(byte[] png)
    {
        var pixels = ImageDecoder.Decode(png);
        return new(pixels.Width, pixels.Height, pixels.Channels, pixels.Levels);
    }

    /// <summary>Returns the part of a picture that a client asks for, with the ending for its file.</summary>
    /// <exception cref="InvalidDataException">The file doesn't have this part.</exception>
    public static (string Ending, ReadOnlyMemory<byte> Bytes) SelectPart(byte[] file, DownloadSampleRequest request)
    {
        var picture = PictureFile.Parse(file);
        return request.Part switch
        {
            SamplePart.Thumbnail => (".webp", Thumbnail.Create(picture)),
            SamplePart.Rows => (".json", picture.EncodeRows()),
            SamplePart.Unspecified => (".png", file),
            _ => throw new InvalidDataException($"this server doesn't know the part {request.Part} of a picture"),
        };
    }
}
