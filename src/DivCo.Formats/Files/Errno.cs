namespace DivCo.Formats;

/// <summary>Error numbers of Linux, which .NET puts into the <c>HResult</c> of an <see cref="IOException"/>.</summary>
public static class Errno
{
    /// <summary>Another process holds the file's lock.</summary>
    public const int WouldBlock = 11;

    public const int NoSpace = 28;

    public const int OverQuota = 122;
}
