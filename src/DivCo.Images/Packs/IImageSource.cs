namespace DivCo.Images.Packs;

/// <summary>Files with the images of one split of a data set. Creating a source finds the files, but doesn't read the images.</summary>
internal interface IImageSource
{
    PackDescription Description { get; }

    /// <summary>Returns text that changes whenever a file is added, removed or changed.</summary>
    string ReadFingerprint();

    /// <exception cref="DatasetException">The images can't be used. The message says why and what to do.</exception>
    PackedImages Open();
}
